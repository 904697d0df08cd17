"""`/metrics` and `/readyz` of the registrar, the DNS server, the catalog and the agent."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from typing import Final, NamedTuple, Self, TypeAlias

from aiohttp import web
from prometheus_client import CollectorRegistry, ProcessCollector, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily
from prometheus_client.registry import Collector

from etcdpy.base.metrics_format import METRICS_CONTENT_TYPE
from etcdpy.base.system import keep_alive_options
from etcdpy.registry.instance import split_port, with_port
from etcdpy.registry.loading import Loader

BACKLOG: Final = 4096
"""After a restart, all readers of the catalog connect at once."""

KEEP_ALIVE_SECONDS: Final = 30
"""Between TCP's probes of a silent reader, as at a member's ports. By default, the first one comes after two hours, and
each reader whose host has vanished keeps a descriptor until aiohttp's timeout of an hour."""

SHUTDOWN_SECONDS: Final = 0.1
"""Blocking queries would delay the end by minutes. Their clients ask again."""


class Listen(NamedTuple):
    """Where an HTTP server listens. An empty host stands for all addresses."""

    host: str
    port: int

    @classmethod
    def parse(cls, text: str) -> Self:
        """Reads `127.0.0.1:8500`, `[::1]:8500`, `localhost:8500` or `:8500`. Raises ValueError."""
        place = split_port(text)
        if place is None or "/" in text:
            raise ValueError(f"{text!r}: expected HOST:PORT, such as 127.0.0.1:8500")
        return cls(*place)

    def __str__(self) -> str:
        return with_port(self.host, self.port)


class Metric(NamedTuple):
    """A counter if the name ends with `_total`, and otherwise a gauge."""

    name: str
    help: str
    value: float


Monitor: TypeAlias = Callable[
    [Callable[[], Iterable[Metric]], Callable[[], str | None]], contextlib.AbstractAsyncContextManager[None]
]
"""Shows a server's metrics, and why it isn't ready, inside a block."""


class Parts:
    """The servers of one process, which share its `/metrics` and `/readyz`. `add` is their `Monitor`."""

    def __init__(self) -> None:
        self._parts: dict[Callable[[], Iterable[Metric]], Callable[[], str | None]] = {}

    @contextlib.asynccontextmanager
    async def add(
        self, metrics: Callable[[], Iterable[Metric]], why_not_ready: Callable[[], str | None]
    ) -> AsyncIterator[None]:
        self._parts[metrics] = why_not_ready
        try:
            yield
        finally:
            del self._parts[metrics]

    def metrics(self) -> list[Metric]:
        return [metric for metrics in self._parts for metric in metrics()]

    def why_not_ready(self) -> str | None:
        return next(filter(None, (why() for why in self._parts.values())), None) if self._parts else "it is starting"


def copy_metrics(prefix: str, loader: Loader) -> list[Metric]:
    """The metrics of each server with a copy of the registry."""
    age = loader.copy.age
    return [Metric(f"{prefix}_copy_age_seconds", "Time since the copy was last known to be current.", age)]


def registry_of(metrics: Callable[[], Iterable[Metric]]) -> CollectorRegistry:
    registry = CollectorRegistry()
    registry.register(_Collector(metrics))
    ProcessCollector(registry=registry)
    return registry


def monitoring(metrics: Callable[[], Iterable[Metric]], why_not_ready: Callable[[], str | None]) -> web.Application:
    registry = registry_of(metrics)

    async def show_metrics(_: web.Request) -> web.Response:
        return web.Response(body=generate_latest(registry), headers={"Content-Type": METRICS_CONTENT_TYPE})

    async def show_readiness(_: web.Request) -> web.Response:
        reason = why_not_ready()
        return web.Response(text="ok\n") if reason is None else web.Response(status=503, text=f"{reason}\n")

    application = web.Application()
    application.add_routes([web.get("/metrics", show_metrics), web.get("/readyz", show_readiness)])
    return application


@contextlib.asynccontextmanager
async def serving(application: web.Application, addresses: Iterable[Listen]) -> AsyncIterator[None]:
    """Raises OSError with the address if it can't be used."""
    runner = web.AppRunner(application, access_log=None, handler_cancellation=True, shutdown_timeout=SHUTDOWN_SECONDS)
    await runner.setup()
    assert runner.server is not None
    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(runner.cleanup)
        for address in addresses:
            stack.callback((await _listen(runner.server, address)).close)
        yield


async def _listen(server: web.Server, address: Listen) -> asyncio.Server:
    loop = asyncio.get_running_loop()
    try:
        listener = await loop.create_server(server, address.host or None, address.port, backlog=BACKLOG)
    except (OSError, UnicodeError) as error:
        raise OSError(f"can't listen on {address}: {getattr(error, 'strerror', error)}") from None
    for listening in listener.sockets:  # connections inherit the times, and aiohttp switches their probes on
        for option, value in keep_alive_options(KEEP_ALIVE_SECONDS, KEEP_ALIVE_SECONDS):
            listening.setsockopt(socket.IPPROTO_TCP, option, value)
    return listener


class _Collector(Collector):
    def __init__(self, metrics: Callable[[], Iterable[Metric]]) -> None:
        self._metrics = metrics

    def collect(self) -> Iterator[CounterMetricFamily | GaugeMetricFamily]:
        for name, help, value in self._metrics():
            family = CounterMetricFamily if name.endswith("_total") else GaugeMetricFamily
            yield family(name, help, value)
