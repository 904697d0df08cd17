"""`etcdpyctl dev`: a cluster on this machine, in the foreground. It needs no checkout."""

from __future__ import annotations

import shlex
import signal
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

import click

from etcdpy.base import extras
from etcdpy.base.pki.certificates import PkiError
from etcdpy.cli.dev_layout import DEFAULT_MEMBERS, DEFAULT_PORT, Layout, prepare
from etcdpy.cli.parameter_type import LocalPath
from etcdpy.testing.certificates import issue_certificates
from etcdpy.testing.cluster import PROGRAM, Member, eventually
from etcdpy.testing.ports import HOST

STOPPING: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
START_SECONDS: Final = 300.0
"""A member may have much data to load."""
STOP_SECONDS: Final = 10.0
POLL_SECONDS: Final = 0.2
LOG_LINES: Final = 10


@click.command()
@click.option(
    "--dir",
    "directory",
    type=LocalPath(file_okay=False, path_type=Path),
    default="./etcdpy-dev",
    show_default=True,
    help="Directory for certificates, data and logs. It persists across restarts.",
)
@click.option("--members", type=click.IntRange(1, 99), metavar="N", help=f"Members.  [default: {DEFAULT_MEMBERS}]")
@click.option(
    "--port",
    type=click.IntRange(1, 65535),
    metavar="P",
    help=f"First client port. The others are the next free ones.  [default: {DEFAULT_PORT}]",
)
@click.option("--no-tls", is_flag=True, help="Use plain HTTP.")
def dev(directory: Path, members: int | None, port: int | None, no_tls: bool) -> None:
    """Run a cluster on this machine, until Ctrl-C or SIGTERM.

    Once the cluster is healthy, this prints the environment variables for clients. Restarting with the same --dir keeps
    the data and options.
    """
    if missing := extras.missing("server"):
        raise ModuleNotFoundError(name=missing[0])
    directory = directory.expanduser().absolute()
    try:
        layout = prepare(directory, members, port, no_tls=no_tls)
        cluster = _members(directory, layout)
    except (ValueError, OSError, PkiError) as error:
        raise click.ClickException(str(error)) from None
    for number in STOPPING:
        if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:  # `nohup` ignores SIGHUP
            signal.signal(number, _interrupt)
    try:
        with suppress(KeyboardInterrupt):
            _start(cluster, directory)
            announce(cluster, directory / "ca.pem" if layout.tls else None)
            _supervise(cluster)
    finally:
        _stop(cluster)


def _interrupt(*_: object) -> None:
    for number in STOPPING:  # a second signal must not interrupt the stop
        signal.signal(number, signal.SIG_IGN)
    raise KeyboardInterrupt


def _members(directory: Path, layout: Layout) -> list[Member]:
    security = issue_certificates(directory, (HOST, "localhost")) if layout.tls else []
    base, ca = (f"https://{HOST}", directory / "ca.pem") if layout.tls else (f"http://{HOST}", None)
    members = [
        Member(f"m{number}", directory, f"{base}:{client}", f"{base}:{peer}", ca)
        for number, (client, peer) in enumerate(zip(layout.client_ports, layout.peer_ports, strict=True), 1)
    ]
    for member in members:
        member.command = [*PROGRAM, *member.flags_among(members), *security]
        member.forks = False  # people look for a member's flags in `ps`
    return members


def _start(members: list[Member], directory: Path) -> None:
    def are_healthy() -> bool:
        for member in members:
            if not member.is_running:
                raise click.ClickException(_last_words(member))
        # The second quorum read shows a member the client URLs that the later ones have published.
        return all(member.ask("/health") is not None for member in (*members, *members[:-1]))

    click.echo(f"Starting {', '.join(member.name for member in members)} in {directory}", err=True)
    for member in members:
        member.start()
    try:
        eventually(are_healthy, "healthy cluster", START_SECONDS)
    except TimeoutError as error:
        raise click.ClickException(f"{error}. See the logs in {directory}") from None


def announce(members: list[Member], ca: Path | None) -> None:
    """stdout has only lines that a shell can run. `etcdctl` has another name for the CA file in each API."""
    lines = [f"ETCDCTL_ENDPOINTS={','.join(member.endpoint for member in members)}"]
    if ca is not None:
        lines += [f"{name}={shlex.quote(str(ca))}" for name in ("ETCDCTL_CA_FILE", "ETCDCTL_CACERT")]
    click.echo("\n".join([*lines, f"# Web UI: {members[0].endpoint}/ui"]))
    click.echo("The cluster is healthy. Export these variables in another terminal. Ctrl-C stops it.", err=True)


def _supervise(members: list[Member]) -> None:
    """The others go on if a member ends, because people kill one to see a failover."""
    left = [*members]
    while left:
        time.sleep(POLL_SECONDS)
        for member in [member for member in left if not member.is_running]:
            click.echo(_last_words(member), err=True)
            left.remove(member)
    raise click.ClickException("all members have exited")


def _last_words(member: Member) -> str:
    return "\n".join(
        [f"{member.name} has exited. The end of {member.log}:", *member.log_text.splitlines()[-LOG_LINES:]]
    )


def _stop(members: list[Member]) -> None:
    for member in members:
        member.send(signal.SIGTERM)
    with suppress(TimeoutError):
        eventually(lambda: not any(member.is_running for member in members), "end", STOP_SECONDS)
    for member in members:
        member.kill()
