"""`etcdpyctl catalog`: the latency from a registration to Traefik's first request, and to many blocked readers."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import shutil
import socket
import statistics
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import Final

import aiohttp
from aiohttp import web

from bench.address import HOST
from bench.errors import BenchError
from bench.registry.report import Catalog, Latency
from etcdpy.client import AsyncClient

PREFIX: Final = "/catalog"
SERVICES: Final = 100
TARGETS: Final = ("health/service/web-0", "catalog/services", "health/state/any")
"""What Prometheus and Traefik wait for."""

CHANGES: Final = 10
WRITERS: Final = 20
LONGEST_SECONDS: Final = 60.0
POLL_SECONDS: Final = 0.005
PAUSE_SECONDS: Final = 0.5
"""Between two registrations, so that each finds Traefik idle."""
PROGRAMS: Final = Path(__file__).parents[2] / "build" / "conda" / "bin"


async def measure_catalog(urls: str, readers: int, instances: int) -> Catalog:
    address, metrics = f"{HOST}:{_free_port()}", f"{HOST}:{_free_port()}"
    flags = [f"--endpoints={urls}", f"--prefix={PREFIX}", f"--listen={address}", f"--metrics-listen={metrics}"]
    traefik = shutil.which("traefik", path=f"{PROGRAMS}{os.pathsep}{os.environ.get('PATH', '')}")
    # The readers share one process, so they don't spend its CPU time on decompressing and decoding.
    session = aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0), auto_decompress=False)
    async with AsyncClient(urls) as etcd, session:
        with _running(str(Path(sys.executable).with_name("etcdpyctl")), "catalog", *flags):
            await _until(lambda: _succeeds(session, f"http://{metrics}/readyz"), "the catalog is not ready")
            routed = await _routing(etcd, session, traefik, address) if traefik else None
            await _register(etcd, instances)
            blocked = _Readers(etcd, session, address, metrics)
            await blocked.until_metric("etcdpy_catalog_instances", instances)
            latencies = {target: await blocked.measure(target, readers) for target in TARGETS}
        await etcd.delete(PREFIX, recursive=True)
    return Catalog(routed, readers, instances, latencies)


async def _routing(etcd: AsyncClient, session: aiohttp.ClientSession, traefik: str, catalog: str) -> Latency:
    async def respond(_: web.BaseRequest) -> web.Response:
        return web.Response(text="hello")

    port, front = _free_port(), f"{HOST}:{_free_port()}"
    backend = web.ServerRunner(web.Server(respond))
    await backend.setup()
    await web.TCPSite(backend, HOST, port).start()
    provider = (f"endpoint.address={catalog}", "watch=true", "exposedbydefault=false")
    flags = [
        *("--global.checknewversion=false", "--global.sendanonymoususage=false", f"--entrypoints.web.address={front}"),
        *(f"--providers.consulcatalog.{one}" for one in provider),
        "--providers.providersthrottleduration=10ms",
    ]

    async def route(name: str) -> float:
        await asyncio.sleep(PAUSE_SECONDS)
        began = time.monotonic()
        await etcd.set(
            f"{PREFIX}/{name}/1", json.dumps({"address": HOST, "port": port, "tags": ["traefik.enable=true"]})
        )
        await _until(lambda: _succeeds(session, f"http://{front}", {"Host": name}), "Traefik has no route")
        return time.monotonic() - began

    with _running(traefik, *flags):
        _, *seconds = [await route(f"shop-{number}") for number in range(CHANGES + 1)]  # the first waits for its start
    await backend.cleanup()
    await etcd.delete(PREFIX, recursive=True)
    return _latency(seconds)


async def _register(etcd: AsyncClient, instances: int) -> None:
    async def write(numbers: range) -> None:
        for number in numbers:
            await etcd.set(*_entry(number, 8000))

    await asyncio.gather(*(write(range(first, instances, WRITERS)) for first in range(WRITERS)))


def _entry(number: int, port: int) -> tuple[str, str]:
    host = number // 10
    fields = {"address": f"10.0.{host >> 8}.{host & 255}", "port": port, "tags": ["v1"], "host": f"host-{host}"}
    return f"{PREFIX}/web-{number % SERVICES}/host-{host}:web-{number}:80", json.dumps(fields)


class _Readers:
    def __init__(self, etcd: AsyncClient, session: aiohttp.ClientSession, address: str, metrics: str) -> None:
        self._etcd = etcd
        self._session = session
        self._address = address
        self._metrics = metrics
        self._port = 9000

    async def measure(self, target: str, count: int) -> Latency:
        """The time from the write of a change until the last reader has the whole response."""
        seconds = []
        index = await self._read(target, 0)
        for _ in range(CHANGES):
            readers = asyncio.gather(*(self._read(target, index) for _ in range(count)))
            await self.until_metric("etcdpy_catalog_blocked_queries", count)
            self._port += 1
            began = time.monotonic()
            await self._etcd.set(*_entry(0, self._port))
            known, index = index, min(await readers)
            seconds.append(time.monotonic() - began)
            if index <= known:
                raise BenchError(f"a reader of {target} got no new index")
        return _latency(seconds)

    async def until_metric(self, name: str, value: int) -> None:
        async def has_value() -> bool:
            async with self._session.get(f"http://{self._metrics}/metrics") as response:
                return f"\n{name} {value:.1f}\n" in await response.text()

        await _until(has_value, f"{name} is not {value}")

    async def _read(self, target: str, index: int) -> int:
        async with self._session.get(f"http://{self._address}/v1/{target}?index={index}") as response:
            response.raise_for_status()
            async for _ in response.content.iter_any():
                pass
            return int(response.headers["X-Consul-Index"])


async def _succeeds(session: aiohttp.ClientSession, url: str, headers: dict[str, str] | None = None) -> bool:
    with contextlib.suppress(aiohttp.ClientConnectionError):
        async with session.get(url, headers=headers) as response:
            await response.read()
            return response.ok
    return False


async def _until(condition: Callable[[], Awaitable[bool]], failure: str) -> None:
    deadline = time.monotonic() + LONGEST_SECONDS
    while not await condition():
        if time.monotonic() > deadline:
            raise BenchError(f"after {LONGEST_SECONDS:.0f} s, {failure}")
        await asyncio.sleep(POLL_SECONDS)


def _latency(seconds: list[float]) -> Latency:
    return Latency(round(1e3 * statistics.median(seconds), 1), round(1e3 * max(seconds), 1))


def _free_port() -> int:
    with socket.create_server((HOST, 0)) as server:
        return int(server.getsockname()[1])


@contextlib.contextmanager
def _running(*command: str) -> Iterator[None]:
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.kill()
