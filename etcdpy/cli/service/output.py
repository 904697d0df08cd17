"""Registered instances as a table for people, as lines for scripts, and as JSON."""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Iterable
from typing import Final

import click

from etcdpy.cli.tree import printable
from etcdpy.registry import Change, Instance
from etcdpy.registry.instance import CRITICAL, fields_of, format_time, with_port

COLUMNS: Final = ("Service", "Address", "Health", "Age", "Host", "Tags", "Id")
UNITS: Final = ((86_400, "d"), (3600, "h"), (60, "m"))


def print_instances(found: Iterable[Instance], *, as_json: bool, reason_columns: bool = False) -> None:
    """Without a terminal, it prints the same columns, separated by tabs, with the time of the registration instead of
    the age. Scripts may rely on the ID being last, so the reason follows only with `reason_columns`."""
    instances = sorted(found, key=lambda one: (one.name, one.id))
    if as_json:
        click.echo("[" + ",\n ".join(json.dumps(fields_of(one)) for one in instances) + "]")
    elif sys.stdout.isatty() and not instances:
        click.echo("No services are registered.")
    elif sys.stdout.isatty():
        _print_table(instances)
    else:
        click.echo("".join(_line(one, reason_columns=reason_columns) + "\n" for one in instances), nl=False)


def print_change(change: Change, *, as_json: bool) -> None:
    if as_json:
        click.echo(json.dumps({"action": change.action, **fields_of(change.instance)}))
        return
    click.echo(f"{change.action}\t{_line(change.instance)}")


def address_of(instance: Instance) -> str:
    """`10.0.0.1:80`, `[::1]:80`, or `10.0.0.1:53/udp`."""
    place = with_port(instance.address, instance.port)
    return place if instance.protocol == "tcp" else f"{place}/{instance.protocol}"


def _line(instance: Instance, *, reason_columns: bool = False) -> str:
    cells = _cells(instance, format_time(instance.registered))
    if reason_columns and instance.health_reason:
        cells += [format_time(instance.health_changed), printable(instance.health_reason)]
    return "\t".join(cells)


def _cells(instance: Instance, time: str) -> list[str]:
    tags = ",".join(instance.tags)
    cells = (instance.name, address_of(instance), instance.health, time, instance.host, tags, instance.id)
    return [printable(cell) for cell in cells]


def _print_table(instances: list[Instance]) -> None:
    """With 10,000 instances, rich would need half a minute."""
    rows = [COLUMNS, *(_cells(one, _age(one.registered)) for one in instances)]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    header, *lines = ["  ".join(map(str.ljust, row, widths)).rstrip() for row in rows]
    click.echo(click.style(header, bold=True))
    for one, line in zip(instances, lines, strict=True):
        if one.maintenance is not None:
            line += printable(f"  (disabled: {one.maintenance})" if one.maintenance else "  (disabled)")
        click.echo(click.style(line, fg="red") if one.health == CRITICAL else line)
        if one.health_reason:
            duration = f" for {_age(one.health_changed)}" if one.health_changed else ""
            click.echo(f"  critical{duration}: {printable(one.health_reason)}")


def _age(registered: int | None) -> str:
    if registered is None:
        return ""
    seconds = max(int(time.time()) - registered, 0)
    return next((f"{seconds // size}{unit}" for size, unit in UNITS if seconds >= size), f"{seconds}s")
