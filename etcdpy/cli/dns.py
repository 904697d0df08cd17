"""`etcdpyctl dns`: a DNS server for the registered services."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import click

from etcdpy.cli.clients import async_client_of
from etcdpy.cli.connecting import connects, print_warnings
from etcdpy.cli.daemon_output import say
from etcdpy.cli.etcdctl.connection import Target
from etcdpy.cli.parameter_type import ParamType
from etcdpy.cli.serving import collect_garbage, metrics_listen, monitored, until_stopped
from etcdpy.client import AsyncClient
from etcdpy.registry.addresses import own_address, own_address_async
from etcdpy.registry.copy import Encode
from etcdpy.registry.dns.address import Address
from etcdpy.registry.dns.client_limit import ClientLimit
from etcdpy.registry.dns.entries import Encoder
from etcdpy.registry.dns.forwarding import Forwarder
from etcdpy.registry.dns.hidden import HiddenRecords
from etcdpy.registry.dns.noted import NotedZone
from etcdpy.registry.dns.responder import Responder
from etcdpy.registry.dns.scope import Scope
from etcdpy.registry.dns.server import Server
from etcdpy.registry.dns.upstreams import RESOLV_CONF, Upstreams
from etcdpy.registry.dns.wire import LONGEST_TTL, encode_name
from etcdpy.registry.dns.zone import Zone
from etcdpy.registry.formats import DOMAIN, SERVICES, skydns_directory
from etcdpy.registry.loading import Loader
from etcdpy.registry.monitoring import Listen, Metric, Monitor, copy_metrics
from etcdpy.server.process import descriptors


class _AddressType(ParamType[Address]):
    name = "IP:PORT"

    def convert(self, value: str | Address, param: click.Parameter | None, ctx: click.Context | None) -> Address:
        try:
            return value if isinstance(value, Address) else Address.parse(value)
        except ValueError as error:
            self.fail(str(error), param, ctx)


class _UpstreamType(ParamType[Address | Path]):
    name = "IP:PORT|FILE"

    def convert(
        self, value: str | Address | Path, param: click.Parameter | None, ctx: click.Context | None
    ) -> Address | Path:
        if isinstance(value, Address) or "/" not in str(value):
            return _AddressType().convert(str(value), param, ctx)
        if not Path(value).is_file() and Path(value) != RESOLV_CONF:  # at boot, the network may write it later
            self.fail(f"{str(value)!r}: expected a file such as {RESOLV_CONF}, or an IP address", param, ctx)
        return Path(value)


def _checked_domain(_: click.Context, __: click.Parameter, value: str) -> str:
    domain = value.strip(".").lower()
    try:
        encode_name(f"hostmaster.{domain}")
    except ValueError:
        raise click.BadParameter(f"{value!r} is not a valid domain") from None
    return domain


domain = click.option(
    "--domain", default=DOMAIN, show_default=True, callback=_checked_domain, help="The domain of the services."
)
prefix = click.option("--prefix", default=SERVICES, show_default=True, help="The registry's key prefix.")


class Settings(NamedTuple):
    listen: Sequence[Address]
    domain: str
    forward: Sequence[Address | Path]
    prefix: str
    ttl: int
    client_limit: int
    all: bool
    metrics_listen: Listen | None = None
    forwards_for: Callable[[str], bool] = lambda _: True
    scope_of: Callable[[str], Scope | None] | None = None
    identify: Callable[[str], asyncio.Future[None] | None] | None = None
    compose_names: dict[bytes, None] | None = None
    is_search_domain: bool = False
    host: str = ""
    """The name of the agent's host."""


@click.command()
@click.option(
    "--listen",
    type=_AddressType(),
    multiple=True,
    default=("127.0.0.1:8600",),
    show_default=True,
    help="Answer queries at this address (repeatable).",
)
@domain
@click.option(
    "--forward",
    type=_UpstreamType(),
    multiple=True,
    help=f"An upstream server for other names, or {RESOLV_CONF} for the host's own (repeatable). Without one, queries "
    "for them are refused.",
)
@prefix
@click.option(
    "--ttl",
    type=click.IntRange(0, LONGEST_TTL),
    default=5,
    show_default=True,
    help="The TTL of answers, in seconds.",
)
@click.option(
    "--client-limit",
    type=click.IntRange(0),
    default=0,
    show_default=True,
    help="Rate limit, in answers per second per client address. 0 means no limit.",
)
@click.option("--all", is_flag=True, help="Also answer with critical instances.")
@metrics_listen
@partial(connects, serves=True)
def dns(target: Target, **options: Any) -> None:
    """Answer DNS queries with the registered services.

    `web.services.internal` resolves to all passing instances of the service `web`. The records come from a
    copy in memory, so queries are also answered while the cluster is unreachable.
    """
    settings = Settings(**options)
    for server in settings.forward:
        if isinstance(server, Address) and server.reaches(settings.listen):
            raise click.ClickException(f"--forward {server}: this is the address of this server itself")
    descriptors.raise_limit()
    print_warnings()
    asyncio.run(until_stopped(_run(target, settings)))


async def _run(target: Target, settings: Settings) -> None:
    async with async_client_of(target) as etcd:
        await serve_dns(etcd, settings, partial(monitored, settings.metrics_listen))


async def serve_dns(
    etcd: AsyncClient, settings: Settings, monitor: Monitor, *beside: Callable[[Server, Loader], Awaitable[None]]
) -> None:
    """Never ends. The agent runs it, too, with work of its own `beside` the server."""
    domain, ttl = settings.domain, settings.ttl

    def hosts(own: str) -> list[str]:
        return [own if address.is_any else address.host for address in settings.listen]

    async def correct_own_address() -> None:
        """The start doesn't wait for the members' names: this server may be the one that resolves them."""
        if any(address.is_any for address in settings.listen):
            await loader.completed.wait()
            zone.set_addresses(hosts(await own_address_async(etcd.session)))

    addresses = hosts(own_address(etcd.session, 0))
    zone = Zone(
        domain,
        serial=int(time.time()),
        ttl=ttl,
        addresses=addresses,
        compose_names=settings.compose_names,
        is_search_domain=settings.is_search_domain,
    )
    # Without --forward, only the addresses of registered host names are asked for.
    forwarder = Forwarder(Upstreams(settings.forward or [RESOLV_CONF], settings.listen))
    limit = ClientLimit(settings.client_limit) if settings.client_limit else None
    encoder = Encoder(domain, ttl, all=settings.all)
    hidden = HiddenRecords(etcd, zone, domain, encoder.encode)
    published = Zone(domain, serial=int(time.time()), ttl=ttl) if settings.host else None
    view = NotedZone(zone, encoder, published, settings.host)
    responder = Responder(
        zone, forwards=bool(settings.forward), refresh=hidden.refresh, owner_of=view.owner_of, published=published
    )
    server = Server(responder, forwarder, limit, settings.forwards_for, settings.scope_of, settings.identify)
    for address in settings.listen:
        try:
            await server.listen(address)
        except OSError as error:
            raise click.ClickException(f"can't listen on {address}: {error.strerror}") from None
    services = dict.fromkeys((settings.prefix, skydns_directory(domain)), view.encode)
    directories: dict[str, Encode] = {skydns_directory("arpa"): encoder.encode_reverse, **services}
    loader = Loader(view, directories, maintained=services, hidden=view.claims(services))

    def metrics() -> list[Metric]:
        return [
            Metric("etcdpy_dns_queries_total", "Packets that have arrived.", server.queries),
            Metric("etcdpy_dns_forwarded_total", "Queries that went to another DNS server.", server.forwarded),
            Metric("etcdpy_dns_limited_total", "Queries that --client-limit has dropped.", server.limited),
            Metric("etcdpy_dns_names", "Names in the zone.", len(zone.names)),
            *copy_metrics("etcdpy_dns", loader),
        ]

    async with monitor(metrics, loader.why_not_ready):
        say(f"etcdpyctl: answering queries for {domain} at {', '.join(map(str, settings.listen))}")
        others = [asyncio.ensure_future(work(server, loader)) for work in beside]
        try:
            await asyncio.gather(collect_garbage(loader), loader.follow(etcd), correct_own_address(), *others)
        except asyncio.CancelledError:  # `gather` has cancelled them, but doesn't wait while they save their files
            await asyncio.gather(*others, return_exceptions=True)
            raise
