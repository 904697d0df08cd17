"""The arguments and flags that several commands of `etcdpyctl service` have."""

from __future__ import annotations

import re
from collections.abc import Callable
from ipaddress import ip_address
from typing import Any, Final, NamedTuple, TypeVar

import click

from etcdpy.registry.formats import DOMAIN, V2_FORMATS, Format, Formats
from etcdpy.registry.instance import split_port

Command = TypeVar("Command", bound=Callable[..., Any])

_HOST_NAME: Final = re.compile(r"([\w-]+\.)*(?!\d+$)[\w-]+", re.ASCII)


class Port(NamedTuple):
    number: int
    protocol: str | None
    """None if the user doesn't say it."""


class Place(NamedTuple):
    address: str
    port: int
    protocol: str


def read_port(text: str) -> Port:
    """Reads `80`, `80/tcp` or `53/udp`, as Docker writes ports."""
    match = re.fullmatch(r"(\d{1,5})(?:/(tcp|udp))?", text, re.ASCII)
    if not match or not 1 <= int(match[1]) <= 65_535:
        raise click.BadParameter(f"{text!r} is not a port. Expected a number from 1 to 65535, or one with /udp.")
    return Port(int(match[1]), match[2])


def read_address(text: str) -> str:
    """Reads an IP address or the name of a host."""
    try:
        return str(ip_address(text))
    except ValueError:
        if not _HOST_NAME.fullmatch(text):
            raise click.BadParameter(f"{text!r} is neither an IP address nor the name of a host.") from None
        return text


def read_place(text: str) -> Place:
    """Reads `10.0.0.1:80`, `[::1]:80` or `10.0.0.1:53/udp`."""
    place, slash, protocol = text.partition("/")
    host, number = split_port(place) or ("", 0)
    if not host:
        raise click.BadParameter(f"{text!r}: expected ADDRESS:PORT, or [ADDRESS]:PORT for IPv6. A port is 1 to 65535.")
    port = read_port(f"{number}{slash}{protocol}")
    return Place(read_address(host), port.number, port.protocol or "tcp")


def _refuse_empty(context: click.Context, flag: click.Parameter, text: str | None) -> str | None:
    """An unset variable must not widen a removal from one directory to all the usual ones."""
    if text == "":
        raise click.BadParameter("'' is empty: name a directory, or leave the flag out")
    return text


one_prefix = click.option("--prefix", metavar="KEY", callback=_refuse_empty, help="Only under this registry prefix.")
prefix = click.option("--prefix", metavar="KEY", help="The registry's key prefix, if it is nonstandard.")


V3_HELP: Final = (
    "'coredns' writes v3 keys for CoreDNS's etcd plugin, and 'grpc' for gRPC's resolver. Combine them with a v2 "
    "format, as in json,coredns, or use only these, also with etcd 3.6."
)
domain = click.option("--domain", metavar="DOMAIN", help=f"The zone for the format coredns. Default: {DOMAIN}.")


def _joined(_: click.Context, __: click.Parameter, given: tuple[str, ...]) -> str | None:
    """Repeated flags add up, but a v2 format replaces an earlier one."""
    replaced = [number for number, one in enumerate(given) if one in V2_FORMATS][:-1]
    text = ",".join(one for number, one in enumerate(given) if number not in replaced)
    try:
        return text if given and Formats.parse(text) else None
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


def formats(default: Format, *, is_implied: bool = False) -> Callable[[Command], Command]:
    """`--format` for a command that keeps its entries alive. With `is_implied`, the command applies the default."""
    return click.option(
        "--format",
        metavar="FORMAT[,FORMAT…]",
        multiple=True,
        default=() if is_implied else (default.value,),
        callback=_joined,
        help=f"'json', 'registrator' or 'skydns' writes v2 keys; the default is '{default}'. {V3_HELP}",
    )


def describes_entry(command: Command) -> Command:
    """Adds the flags for the contents and the key of an entry."""
    options = (
        click.option("--tag", "tags", metavar="TAG", multiple=True, help="A tag, such as a version. (repeatable)"),
        click.option("--id", help="Unique among the instances of the service. Default: ADDRESS:NAME:PORT."),
        prefix,
    )
    for option in reversed(options):
        command = option(command)
    return command
