"""`etcdpyctl catalog`: the registered services as Consul's catalog and health API."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

import click

from etcdpy.cli.clients import async_client_of
from etcdpy.cli.connecting import connects, print_warnings
from etcdpy.cli.daemon_output import say
from etcdpy.cli.dns import domain, prefix
from etcdpy.cli.etcdctl.connection import Target
from etcdpy.cli.serving import collect_garbage, listening, metrics_listen, monitored, until_stopped
from etcdpy.client import AsyncClient
from etcdpy.registry.catalogue import read_instance
from etcdpy.registry.consul.api import Api
from etcdpy.registry.consul.hosts import claims_directories
from etcdpy.registry.consul.state import State
from etcdpy.registry.formats import skydns_directory
from etcdpy.registry.loading import Loader
from etcdpy.registry.monitoring import Listen, Metric, Monitor, copy_metrics
from etcdpy.server.process import descriptors


@click.command()
@click.option(
    "--listen",
    type=Listen.parse,
    metavar="HOST:PORT",
    multiple=True,
    default=("127.0.0.1:8500",),
    show_default=True,
    help="Serve the API at this address (repeatable).",
)
@prefix
@domain
@metrics_listen
@partial(connects, serves=True)
def catalog(target: Target, listen: Sequence[Listen], prefix: str, domain: str, metrics_listen: Listen | None) -> None:
    """Serve the registered services, read-only, as Consul's catalog and health API.

    Traefik, Prometheus and other programs that discover services in Consul can use it unchanged. There is no
    authentication: anyone who can reach its port can read all services.
    """
    descriptors.raise_limit()
    print_warnings()
    asyncio.run(until_stopped(_run(target, listen, (prefix, skydns_directory(domain)), metrics_listen)))


async def _run(target: Target, listen: Sequence[Listen], prefixes: Sequence[str], monitor: Listen | None) -> None:
    async with async_client_of(target) as etcd:
        await serve_catalog(etcd, listen, prefixes, partial(monitored, monitor))


async def serve_catalog(
    etcd: AsyncClient,
    listen: Sequence[Listen],
    prefixes: Sequence[str],
    monitor: Monitor,
    *beside: Callable[[Loader], Awaitable[object]],
) -> None:
    """Never ends. The agent runs it, too, with work of its own `beside` the server."""
    state = State()
    loader = Loader(
        state, dict.fromkeys(prefixes, read_instance), maintained=prefixes, hidden=claims_directories(prefixes)
    )
    api = Api(state, loader)

    def metrics() -> list[Metric]:
        return [
            Metric("etcdpy_catalog_requests_total", "Requests that have arrived.", api.requests),
            Metric("etcdpy_catalog_blocked_queries", "Blocking queries that wait for a change.", state.waiting),
            Metric("etcdpy_catalog_instances", "Registered instances, also critical ones.", len(state.listings())),
            *copy_metrics("etcdpy_catalog", loader),
        ]

    async with listening(api.application(), listen), monitor(metrics, loader.why_not_ready):
        say(f"etcdpyctl: serving the catalog at {', '.join(map(str, listen))}")
        await asyncio.gather(collect_garbage(loader), loader.follow(etcd), *(work(loader) for work in beside))
