"""`etcdpyctl service list`, `show` and `watch`."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

import click

from etcdpy.cli.clients import client_of
from etcdpy.cli.connecting import connects
from etcdpy.cli.etcdctl.connection import Target
from etcdpy.cli.service.flags import prefix
from etcdpy.cli.service.output import print_change, print_instances
from etcdpy.registry import Discovery

json = click.option("--json", "as_json", is_flag=True, help="Print JSON.")


@click.command()
@prefix
@json
@connects
def list_(target: Target, prefix: str | None, as_json: bool) -> None:
    """Show the instances of all services, including unhealthy instances."""
    with _discovery(target, None, prefix) as services:
        print_instances(services.instances(all=True), as_json=as_json)


@click.command()
@click.argument("name")
@prefix
@json
@connects
def show(target: Target, name: str, prefix: str | None, as_json: bool) -> None:
    """Show the instances of the service NAME, including unhealthy instances."""
    with _discovery(target, name, prefix) as service:
        instances = service.instances(all=True)
    if not instances:
        raise click.ClickException(f"there is no service {name!r}")
    print_instances(instances, as_json=as_json, reason_columns=True)


@click.command()
@click.argument("name", required=False)
@prefix
@json
@connects
def watch(target: Target, name: str | None, prefix: str | None, as_json: bool) -> None:
    """Print the instances of the service NAME, or of all services, and then each change until Ctrl-C."""
    with _discovery(target, name, prefix) as services:
        services.instances()
        try:
            for change in services.changes(all=True):
                print_change(change, as_json=as_json)
        except KeyboardInterrupt:
            pass


@contextmanager
def _discovery(target: Target, name: str | None, prefix: str | None) -> Iterator[Discovery]:
    with client_of(target) as etcd:
        etcd.version()  # fails at once if no member answers, whereas `Discovery` waits for one
        with Discovery(etcd, name, prefix=prefix) as discovery:
            yield discovery
