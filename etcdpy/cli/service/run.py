"""`etcdpyctl service run`: starts a program, and registers the ports on which it listens."""

from __future__ import annotations

import contextlib
import logging
import sys
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from functools import cache, partial
from typing import Any, Final

import click

from etcdpy.base.names.resolver import DnsError, wait_for_any
from etcdpy.base.names.urls import patiently
from etcdpy.cli.child import Child, CommandWithChild
from etcdpy.cli.clients import client_of
from etcdpy.cli.connecting import connects, print_warnings
from etcdpy.cli.etcdctl.connection import Target
from etcdpy.cli.service.flags import Port, describes_entry, domain, formats, read_address, read_port
from etcdpy.cli.service.output import address_of
from etcdpy.client import EtcdError
from etcdpy.registry import Registration
from etcdpy.registry.formats import Format
from etcdpy.registry.listening import Listener, Names, listeners, name_of

log = logging.getLogger(__name__)

FIRST_PAUSE: Final = 0.1
LONGEST_PAUSE: Final = 60.0
"""The time in seconds between two looks at the open ports. It grows, because most ports open soon."""
LEAVING_SECONDS: Final = 2.0
"""The time for removing the entries at the end. Later, their TTL removes them."""
SILENT_SECONDS: Final = 10.0
"""A process without a port gets a warning after this time."""


@click.command(cls=CommandWithChild)
@click.argument("name")
@click.argument("command", nargs=-1, required=True, type=click.UNPROCESSED)
@click.option(
    "--port",
    "ports",
    type=read_port,
    metavar="PORT",
    multiple=True,
    help="Register only this port. For UDP, write PORT/udp. Repeat it for more ports.",
)
@click.option("--address", type=read_address, metavar="ADDRESS", help="The address to register. Default: autodetected.")
@click.option("--check", metavar="CHECK", help="tcp, udp, http:/PATH, https:/PATH, grpc, grpcs or exec:COMMAND.")
@click.option("--interval", metavar="SECONDS", default=10.0, show_default=True, help="Health check interval.")
@click.option("--timeout", metavar="SECONDS", default=2.0, show_default=True, help="Health check timeout.")
@click.option("--passes", metavar="N", default=1, show_default=True, help="Successful checks until it is passing.")
@click.option("--failures", metavar="N", default=3, show_default=True, help="Failed checks until it is critical.")
@click.option("--remove-after", metavar="SECONDS", type=float, help="Remove an entry that is critical for this long.")
@click.option(
    "--ttl",
    metavar="SECONDS",
    type=click.IntRange(1, 30),
    default=15,
    show_default=True,
    help="If this host fails, the entry expires after this time.",
)
@describes_entry
@formats(Format.JSON)
@domain
@partial(connects, taken=["--timeout"], serves=True)
def run(
    target: Target, name: str, command: tuple[str, ...], ports: tuple[Port, ...], address: str | None, **settings: Any
) -> None:
    """Run COMMAND, and register it as an instance of the service NAME as long as it runs.

    The first port on which COMMAND listens is registered as NAME, and any others as NAME-PORT. The exit
    code is that of COMMAND.
    """
    print_warnings()
    log.setLevel(logging.INFO if sys.stderr.isatty() else logging.WARNING)
    etcd = client_of(target)
    Registration(etcd, name, port=1, address="127.0.0.1", **settings)  # finds mistakes before the command starts
    protocol = "udp" if settings["check"] == "udp" else "tcp"
    given = [Listener(port.number, port.protocol or protocol) for port in ports]
    names = {one: name_of(name, one, given[0].port) for one in given}

    def register(service: str, one: Listener) -> Registration:
        return Registration(
            etcd,
            service,
            port=one.port,
            protocol=one.protocol,
            address=address or _reachable_address(service, one),
            **{**settings, "check": settings["check"] if service == name else None},
        )

    child = Child(command)
    search = _Search(name, child, settings["check"])

    @cache
    def wait_for_dns() -> None:
        """This host's address depends on the route to the members, and DNS may learn their names late."""
        with contextlib.suppress(DnsError):
            patiently(lambda: None if child.leaves.is_set() else wait_for_any(etcd.session.endpoints.hosts, 0))

    def look() -> Mapping[Listener, str]:
        if not address:
            wait_for_dns()
        return {} if child.leaves.is_set() else names or search.look()

    with _Entries(register, look, child.leaves):
        code = child.wait()
    sys.exit(code)


def _reachable_address(service: str, one: Listener) -> str | None:
    """Returns None for the address of this host."""
    if not one.is_local:
        return one.address or None
    log.warning(
        "%s listens only on %s:%s, so other hosts can't reach it. Let it listen on all addresses, such as 0.0.0.0.",
        service,
        one.address,
        one.port,
    )
    return None


class _Search:
    """Finds the ports of a process, which may open at any time. With the check `tcp` or `udp`, only those with this
    protocol."""

    def __init__(self, service: str, child: Child, check: str | None) -> None:
        self._service = service
        self._child = child
        self._names = Names(service)
        self._protocols = (check,) if check in ("tcp", "udp") else ("tcp", "udp")
        self._begin = time.monotonic()
        self._has_found = self._has_warned = False

    def look(self) -> dict[Listener, str]:
        """Returns the ports that should be registered, with their names."""
        found = self._listeners()
        if found and not self._has_found:
            self._child.leaves.wait(FIRST_PAUSE)  # for the other ports that the process is about to open
            found = self._listeners()
        self._has_found |= bool(found)
        seconds = time.monotonic() - self._begin
        if seconds > SILENT_SECONDS and not (self._has_found or self._has_warned):
            self._has_warned = True
            log.warning(
                "%s listens on no port yet, so it isn't registered. If another process has its port, use --port.",
                self._service,
            )
        return self._names.choose(found, seconds)

    def _listeners(self) -> list[Listener]:
        return [one for one in listeners(self._child.pid) if one.protocol in self._protocols]


class _Entries:
    """Registers ports until the process leaves. It has its own thread, because the cluster may answer late or never."""

    def __init__(
        self,
        register: Callable[[str, Listener], Registration],
        look: Callable[[], Mapping[Listener, str]],
        leaves: threading.Event,
    ) -> None:
        self._register = register
        self._look = look
        self._leaves = leaves
        self._entries: dict[Listener, ExitStack] = {}
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self) -> None:
        self._thread.start()

    def __exit__(self, *_: object) -> None:
        self._thread.join(LEAVING_SECONDS)

    def _run(self) -> None:
        pause = FIRST_PAUSE
        while not self._leaves.wait(pause):
            self._keep(self._look())
            pause = min(1.1 * pause, LONGEST_PAUSE)
        self._keep({})

    def _keep(self, wanted: Mapping[Listener, str]) -> None:
        for old in self._entries.keys() - wanted.keys():
            self._entries.pop(old).close()
        for new in wanted.keys() - self._entries.keys():
            registration = self._register(wanted[new], new)
            log.info("registering %s as %s", address_of(registration.instance), wanted[new])
            self._entries[new] = entry = ExitStack()
            with contextlib.suppress(EtcdError):  # such as a missing permission, which the registration has logged
                entry.enter_context(registration)
