"""`etcdpyctl agent`: its flags and its output. The work is in `etcdpy/agent/`."""

from __future__ import annotations

import asyncio
import errno
import json
import logging
import math
import os
import resource
import shlex
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from ipaddress import ip_address
from pathlib import Path
from typing import Any, Final, NamedTuple

import click

from etcdpy.agent.addresses import AGENT_PORT, Port, client_url, parse_address
from etcdpy.agent.agent import Restart, leave_while_stopped, run_agent
from etcdpy.agent.applications.files import files_of
from etcdpy.agent.directory import Directory, Role, State
from etcdpy.agent.docker import docker_advice
from etcdpy.agent.docker.dns import DockerDns
from etcdpy.agent.errors import AgentError, Unreachable
from etcdpy.agent.protocol import calls, commands, messages
from etcdpy.agent.starting import Options, start
from etcdpy.agent.status import Status, gather_facts, status_of
from etcdpy.agent.store import Store
from etcdpy.agent.trust.credentials import why_unusable
from etcdpy.agent.trust.grants import parse_app_name, parse_prefix
from etcdpy.agent.trust.roster import parse_name
from etcdpy.agent.trust.tokens import PREFIX, Token, make_token
from etcdpy.base import extras
from etcdpy.base.golang.duration import parse_duration
from etcdpy.base.pki.certificates import PkiError
from etcdpy.base.pki.files import PairFiles, read_pair
from etcdpy.cli.catalog import serve_catalog
from etcdpy.cli.daemon_output import say, start_logging
from etcdpy.cli.dns import Settings, serve_dns
from etcdpy.cli.etcdctl.program import AGENT_DIRECTORY
from etcdpy.cli.paths import local_path
from etcdpy.cli.service.flags import read_address
from etcdpy.cli.serving import monitored, until_stopped
from etcdpy.client import AsyncClient, EtcdError
from etcdpy.registry.dns.address import PORT, Address
from etcdpy.registry.dns.nearby import is_nearby
from etcdpy.registry.dns.upstreams import RESOLV_CONF
from etcdpy.registry.formats import DOMAIN, SERVICES, skydns_directory
from etcdpy.registry.instance import split_port
from etcdpy.registry.monitoring import Listen, Monitor, Parts
from etcdpy.server.process import descriptors

CATALOG_PORT: Final = 8500
DNS_TTL: Final = 5
LONGEST_TTL: Final = 100 * 365 * 86_400
FOUNDING_SECONDS: Final = 30.0
STARTING_SECONDS: Final = 10.0

agent = click.Group("agent")


def _parsed(parse: Callable[[str], Any]) -> Callable[[click.Context, click.Parameter, str | None], Any]:
    """A bad value is one line, like every other error of the agent. It is not shown if it is a misplaced token."""

    def callback(_: click.Context, option: click.Parameter, text: str | None) -> Any:
        if text is not None and PREFIX in text:
            raise click.ClickException(f"{option.opts[0]} has got a token. Give that with --token")
        try:
            return None if text is None else parse(text)
        except (ValueError, click.BadParameter) as error:
            raise click.ClickException(f"{option.opts[0]} {error}") from None

    return callback


def _directory_at(text: str) -> Directory:
    if sys.platform != "linux":
        raise click.ClickException("the agent needs Linux. On this system, `etcdpyctl dev` runs a cluster")
    return Directory(local_path(text).expanduser().absolute())


def _host_to_join(text: str) -> str:
    """Also as the agent's messages and other programs write it: `[fd00::1]` and `10.0.0.1:2383`."""
    for spelling in (text, f"{text}:{AGENT_PORT}"):
        host, port = split_port(spelling) or ("", 0)
        if host and port == AGENT_PORT:
            return read_address(host)
    try:
        return read_address(text)
    except click.BadParameter as error:
        raise ValueError(f"{error} Give it without a port or a scheme, such as 10.0.0.1") from None


def _seconds(text: str) -> float:
    with suppress(ValueError):
        if 0 < (seconds := parse_duration(text)) <= LONGEST_TTL:
            return seconds
    raise ValueError(f"{text!r}: expected a time such as 30m or 24h")


_directory = click.option(
    "--dir",
    "directory",
    default=str(AGENT_DIRECTORY),
    show_default=True,
    metavar="DIRECTORY",
    callback=_parsed(_directory_at),
    help="The agent's directory, with its keys and its member's data.",
)


@contextmanager
def _failures() -> Iterator[None]:
    """Shows expected failures as one line, without a traceback."""
    try:
        yield
    except (AgentError, PkiError, ValueError) as error:
        raise click.ClickException(str(error)) from None
    except EtcdError as error:
        raise click.ClickException(f"the cluster has failed: {error}. See `etcdpyctl agent status`") from None
    except PermissionError as error:
        cure = "Run this as root, or give a --dir that is yours"
        raise click.ClickException(f"{error.filename or 'the directory'}: {error.strerror}. {cure}") from None
    except OSError as error:
        text = f"{error.filename}: {error.strerror}" if error.filename else str(error)
        is_full = error.errno in (errno.ENOSPC, errno.EDQUOT)
        raise click.ClickException(f"{text}. Free some space, and try again" if is_full else text) from None


class Servers(NamedTuple):
    """The DNS server, the catalog and the metrics, with the places that the user has chosen."""

    dns: Address | None
    catalog: Address | None
    metrics: Address | None = None

    def ports_at(self, address: str) -> list[Port]:
        """The catalog has no users, so other hosts and containers can't reach it by default."""
        catalog = self.catalog or Address(address if ip_address(address).is_loopback else "127.0.0.1", CATALOG_PORT)
        dns = self.dns or Address(address, PORT)
        ports = [Port(dns, "DNS", "--dns-listen", has_udp=True), Port(catalog, "the catalog", "--catalog-listen")]
        return [*ports, Port(self.metrics, "the metrics", "--metrics-listen")] if self.metrics else ports

    async def serve_dns(self, docker: DockerDns, monitor: Monitor, etcd: AsyncClient, address: str) -> None:
        settings = Settings(docker.listening, DOMAIN, [RESOLV_CONF], SERVICES, DNS_TTL, client_limit=0, all=False)
        nearby = partial(is_nearby, (address, docker.listening[0].host))
        settings = settings._replace(forwards_for=nearby, hidden_from=docker.hidden_from, is_search_domain=True)
        settings = settings._replace(identify=docker.askers.identify, compose_names=docker.compose_names.names)
        await serve_dns(etcd, settings, monitor, docker.run, lambda _: docker.compose_names.keep_saving())

    async def serve_catalog(self, monitor: Monitor, etcd: AsyncClient, address: str) -> None:
        listen = Listen(*self.ports_at(address)[1].address)
        await serve_catalog(etcd, [listen], (SERVICES, skydns_directory(DOMAIN)), monitor)


def _http_address(text: str) -> Address:
    host, port = Listen.parse(text)
    return Address(Address.parse({"": "0.0.0.0", "localhost": "127.0.0.1"}.get(host, host)).host, port)


@agent.command(context_settings={"allow_extra_args": True})  # click would show them, and one may be a token
@_directory
@click.option("--init", is_flag=True, help="Begin a new cluster, unless this host is in one.")
@click.option("--join", metavar="HOST", callback=_parsed(_host_to_join), help="Join through this host with a member.")
@click.option(
    "--token", metavar="TOKEN", help="For --join. The variable ETCDPY_TOKEN keeps it out of the process list."
)
@click.option("--name", callback=_parsed(parse_name), help="Unique in the cluster.  [default: the host's name]")
@click.option(
    "--address",
    metavar="IP",
    callback=_parsed(parse_address),
    help="Where other hosts reach this one.  [default: the address that leads to them, or that of the default route]",
)
@click.option(
    "--advertise-address",
    metavar="IP",
    callback=_parsed(parse_address),
    help="Where other hosts reach this one through NAT, as in a cloud. The agent still listens at --address.",
)
@click.option(
    "--dns-listen",
    metavar="IP:PORT",
    callback=_parsed(Address.parse),
    help="Answer DNS queries here.  [default: port 53 of the address, and of Docker's bridge]",
)
@click.option(
    "--catalog-listen",
    metavar="IP:PORT",
    callback=_parsed(_http_address),
    help=f"Serve Consul's catalog here.  [default: 127.0.0.1:{CATALOG_PORT}]",
)
@click.option(
    "--metrics-listen", metavar="IP:PORT", callback=_parsed(_http_address), help="Serve /metrics and /readyz here."
)
@click.option(
    "--image-names/--no-image-names",
    default=None,
    help="Also find containers by the names of their images. The directory remembers it.  [default: only if it is from"
    " version 0.6.0]",
)
def run(
    directory: Directory,
    token: str | None,
    dns_listen: Address | None,
    catalog_listen: Address | None,
    metrics_listen: Address | None,
    **flags: Any,
) -> None:
    """Run this host's part of a cluster, until Ctrl-C or SIGTERM.

    It registers the host's containers, and serves DNS and the catalog. On the first host, and with a token for a
    member, it also runs a member. The same command line works for every later start.
    """
    if click.get_current_context().args:
        raise click.ClickException("`run` takes only flags. Give the host with --join, and the token with --token")
    if flags["init"] and (flags["join"] or token):
        raise click.ClickException("--init begins a new cluster, and --join with a token enters one. Give only one")
    token = token or (os.environ.get("ETCDPY_TOKEN") if flags["join"] else None)
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))  # its memory has keys
    descriptors.raise_limit()
    start_logging("%(asctime)s agent: %(message)s", logging.INFO, has_tls_flags=False)
    for name in ("etcdpy.client", "etcdpy.registry.loading"):  # the agent says once that it has lost the cluster
        logging.getLogger(name).setLevel(logging.ERROR)
    try:
        with _failures():
            options = Options(token=Token.parse(token) if token else None, **flags)
            asyncio.run(until_stopped(_run(directory, options, Servers(dns_listen, catalog_listen, metrics_listen))))
    except Restart:
        logging.shutdown()  # writes the last lines
        os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])


async def _run(directory: Directory, options: Options, servers: Servers) -> None:
    needs_member = options.init or (options.token is not None and options.token.is_for_member)
    if needs_member and (missing := extras.missing("server")):
        raise AgentError(extras.advice("a host with a member", "server", ModuleNotFoundError(name=missing[0])))
    with directory.locked():
        state = await start(directory, options, servers.ports_at)
        parts, docker = Parts(), DockerDns(directory, state.local, servers.dns, partial(say, stream="stdout"))
        services = (partial(servers.serve_dns, docker, parts.add), partial(servers.serve_catalog, parts.add))
        async with monitored(Listen(*servers.metrics) if servers.metrics else None, parts.metrics, parts.why_not_ready):
            await run_agent(directory, state, options, services, parts.add, docker)


@agent.command()
@_directory
@click.option("--member", is_flag=True, help="The new host runs a member, and gets the authority's key.")
@click.option("--ttl", default="24h", show_default=True, callback=_parsed(_seconds), help="Time until it expires.")
@click.option("--rotate", is_flag=True, help="End all earlier tokens. Hosts that have joined stay.")
def token(directory: Directory, member: bool, ttl: float, rotate: bool) -> None:
    """Print a token with which other hosts can join. It works on each host with a member."""

    async def generation() -> int:
        async with Store(directory, state.endpoints) as store:
            return await store.generation_for_new_token(rotate=rotate)

    with _failures():
        state = _wait_until_joined(directory)
        if not state.role.has_member:
            raise AgentError("this host has no member, so it can't make tokens. Run this on a host that has one")
        authority, current = read_pair(directory.authority), asyncio.run(generation())
        click.echo(make_token(authority, current, math.ceil(time.time() + ttl), is_for_member=member).text)


def _wait_until_joined(directory: Directory) -> State:
    """`docker run --detach` returns before the agent has entered its cluster, and the next command follows."""
    patience = {None: STARTING_SECONDS, Role.NEW: FOUNDING_SECONDS, Role.FOUNDER: FOUNDING_SECONDS}
    began = time.monotonic()
    while directory.path.exists():
        state = directory.load()
        is_due = time.monotonic() >= began + patience.get(state.role if state else None, 0)
        if is_due and not _is_about_to_be_ready(directory):
            break
        time.sleep(0.1)
    return directory.joined()


def _is_about_to_be_ready(directory: Directory) -> bool:
    """A host writes its key when it joins. If it isn't ready soon after that, `status` must say why."""
    try:
        if not 0 <= time.time() - directory.client.key.stat().st_mtime < STARTING_SECONDS:
            return False
        return not asyncio.run(calls.ask_local(directory.control, commands.GetReadiness())).is_ready
    except (FileNotFoundError, AgentError) as error:
        return isinstance(error, Unreachable)


@agent.command()
@_directory
@click.option("-w", "--write-out", type=click.Choice(["table", "json"]), default="table", help="The output's format.")
def status(directory: Directory, write_out: str) -> None:
    """Show the hosts, their roles and their health, and how many may fail.

    The exit code is 1 if the cluster has no quorum.
    """
    with _failures():
        state = _wait_until_joined(directory)
        if problem := why_unusable(directory):
            raise AgentError(f"{problem}. Start its agent, which says what to do")
        found = status_of(asyncio.run(gather_facts(directory, state)))
    as_json = found._asdict() | {"hosts": [row._asdict() for row in found.hosts]}
    click.echo(json.dumps(as_json) if write_out == "json" else _table(found))
    if not found.has_quorum:
        raise click.exceptions.Exit(1)


def _table(status: Status) -> str:
    rows = [("NAME", "ADDRESS", "ROLE", "HEALTH", "VERSION", "NOTES")]
    for row in status.hosts:
        role, health = f"{row.role}, leader" if row.leader else row.role, "healthy" if row.healthy else "failed"
        rows.append((row.name, row.address, role, health, row.version, "; ".join(row.notes)))
    return f"{_columns(rows)}\n\n{status.summary}"


def _columns(rows: Sequence[Sequence[str]]) -> str:
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return "\n".join("  ".join(map(str.ljust, row, widths)).rstrip() for row in rows)


@agent.command()
@_directory
def env(directory: Directory) -> None:
    """Print the variables with which etcdctl and etcdpyctl reach the cluster.

    Use it as: eval "$(etcdpyctl agent env)"
    """
    with _failures():
        click.echo(_variables(_wait_until_joined(directory), directory.authority.certificate, directory.client))


def _variables(state: State, authority: Path, own: PairFiles) -> str:
    endpoints = ",".join(map(client_url, state.endpoints))
    variables = {"ENDPOINTS": endpoints, "CACERT": authority, "CERT": own.certificate, "KEY": own.key}
    return "\n".join(f"export ETCDCTL_{name}={shlex.quote(str(value))}" for name, value in variables.items())


@agent.command()
@_directory
@click.option("--force", is_flag=True, help="Also as the last member, and if the cluster refuses or doesn't respond.")
def leave(directory: Directory, force: bool) -> None:
    """Remove this host's member and services from the cluster, delete its keys and data, and end its agent."""
    with _failures():
        try:
            text = asyncio.run(calls.ask_local(directory.control, commands.LeaveCluster(force))).text
        except Unreachable:
            with directory.locked():
                text = asyncio.run(leave_while_stopped(directory, force=force))
    click.echo(text)
    click.echo(docker_advice.UNDO, err=True)
    directory.wait_until_unlocked()  # last: in the agent's container, this command ends with the agent


@agent.command()
@_directory
@click.argument("name")
@click.option("--force", is_flag=True, help="Without a quorum, go on with this host's member as the only one.")
def remove(directory: Directory, name: str, force: bool) -> None:
    """Remove a host that is gone for good. Run it on a host with a member.

    This removes its member, revokes its certificate, and frees its name.
    """
    with _failures():
        request = commands.RemoveHost(name, force)
        click.echo(asyncio.run(calls.ask_local(directory.control, request)).text)


app = click.Group("app")
agent.add_command(app)


@app.command("add")
@_directory
@click.argument("name", callback=_parsed(parse_app_name))
@click.option("--prefix", required=True, callback=_parsed(parse_prefix), help="Its keys in both APIs, such as /shop/.")
@click.option("--read-only", is_flag=True, help="It may only read and watch them.")
def add_app(directory: Directory, name: str, prefix: str, read_only: bool) -> None:
    """Give an application on this host a certificate for one prefix, and print its variables.

    The files are in apps/NAME in the agent's directory, and the agent renews them. The first application enables users.
    """
    with _failures():
        state = _wait_until_joined(directory)
        request = commands.AddApp(name, prefix, read_only)
        for note in asyncio.run(calls.ask_local(directory.control, request)).notes:
            click.echo(note, err=True)
    if not prefix.endswith("/"):
        click.echo(f"{prefix} doesn't end with /, so it also includes keys such as {prefix}2.", err=True)
    click.echo(_variables(state, *files_of(directory, name)))


@app.command("list")
@_directory
def list_apps(directory: Directory) -> None:
    """Show the applications of all hosts, with their prefixes."""
    with _failures():
        rows = asyncio.run(calls.ask_local(directory.control, messages.ListApps())).apps
    click.echo(_columns([("NAME", "PREFIX", "ACCESS", "HOST"), *rows]))


@app.command("remove")
@_directory
@click.argument("name", callback=_parsed(parse_app_name))
def remove_app(directory: Directory, name: str) -> None:
    """Revoke the certificates of an application on all hosts. Its keys stay. Run it on a host with a member."""
    with _failures():
        click.echo(asyncio.run(calls.ask_local(directory.control, commands.RemoveApp(name))).text)
