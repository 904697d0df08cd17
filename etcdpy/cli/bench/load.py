"""One benchmark run: check the quota, create the keys, write, verify and clean up."""

from __future__ import annotations

import asyncio
import secrets
import sys
from collections import deque
from collections.abc import Awaitable, Iterable
from contextlib import AsyncExitStack, suppress
from time import perf_counter, process_time
from typing import Final

import click

from etcdpy.cli.bench.keyspace import TTL_SECONDS, WRITERS_PER_CLIENT, V2Keyspace, V3Keyspace
from etcdpy.cli.bench.quota import Allowance
from etcdpy.cli.bench.result import Result, Workload
from etcdpy.cli.etcdctl.connection import Target
from etcdpy.client import EtcdError, KeyNotFound, LeaseLost, PermissionDenied, Unavailable, UnknownOutcome
from etcdpy.client.http import ConnectionFailed

RENEW_SECONDS: Final = TTL_SECONDS / 10
QUOTA_SECONDS: Final = 2.0
PROGRESS_SECONDS: Final = 0.25
BACKOFF_SECONDS: Final = 0.1
HANDSHAKES_AT_ONCE: Final = 32
UNCERTAIN_WRITES: Final = 100
"""How many unacknowledged writes are remembered for each key. Any of them may be applied last."""


class Benchmark:
    """Each client owns one key, and each value contains the number of its write, so the final values are known."""

    def __init__(self, cluster: Target, workload: Workload) -> None:
        self._workload = workload
        self._timeout = cluster.timeout
        self._keyspace = V2Keyspace(cluster, workload) if workload.api == "v2" else V3Keyspace(cluster, workload)
        self._allowance = Allowance(cluster, workload, self._keyspace.prefix)
        self._result = Result(workload, self._keyspace.prefix)
        self._keys = range(workload.clients)
        self._last_acknowledged = [0 for _ in self._keys]
        self._uncertain = [deque[int](maxlen=UNCERTAIN_WRITES) for _ in self._keys]
        self._padding = secrets.token_hex(workload.value_size // 2 + 1)
        self._sent = 0
        self._writers: list[asyncio.Task[None]] = []

    def abort(self, reason: str) -> None:
        """Stops writing at once. The run still verifies and removes its keys."""
        self._result.stop_early(reason)
        for writer in self._writers:
            writer.cancel()

    async def run(self) -> Result:
        async with AsyncExitStack() as stack:
            for client in self._keyspace.clients:
                stack.push_async_callback(client.close)
            await self._allowance.check(await self._connect())
            await self._warm_up()
            if self._result.stopped:
                return self._result
            stack.push_async_callback(self._clean_up)
            await self._keyspace.open()
            stack.callback(asyncio.create_task(self._keep_alive()).cancel)
            await _complete_all(self._keyspace.create(key, self._value(0)) for key in self._keys)
            if not self._result.stopped:
                await self._measure()
                await asyncio.gather(*map(self._verify, self._keys))
        return self._result

    async def _connect(self) -> list[str]:
        """Returns the members' URLs. Prefers the leader among the endpoints, so that runs are comparable."""
        first, leader_urls = self._keyspace.clients[0], set[str]()
        await self._keyspace.read(0)  # reports a wrong address, API or login before anything is written
        with suppress(EtcdError):  # the user may lack the permission, and any member forwards writes
            leader_urls.update((await first.leader()).client_urls)
        for client in self._keyspace.clients:
            for endpoint in client.session.endpoints.given:
                if endpoint.url in leader_urls:
                    client.session.endpoints.answered(endpoint)
        urls = []
        for endpoint in first.session.endpoints.known:
            with suppress(ConnectionFailed):
                if endpoint.trusted or await first.run(first.session.belongs_to_cluster(endpoint, self._timeout)):
                    urls.append(endpoint.url)
        return urls

    async def _warm_up(self) -> None:
        """Opens each client's connections with growing waves of reads, so that TLS handshakes neither count as write
        latency nor time out by arriving all at once."""
        for first in self._keys[::WRITERS_PER_CLIENT]:
            keys = self._keys[first : first + WRITERS_PER_CLIENT]
            for connected in range(0, len(keys), HANDSHAKES_AT_ONCE):
                if self._result.stopped:
                    return
                await _complete_all(map(self._keyspace.read, keys[: connected + HANDSHAKES_AT_ONCE]))

    def _value(self, number: int) -> str:
        """The lowest digit comes first, so that short values change, too."""
        return f"{str(number)[::-1]}f{self._padding}"[: self._workload.value_size]

    async def _measure(self) -> None:
        endpoint = self._keyspace.clients[0].session.endpoints.current.url
        start, cpu_start = perf_counter(), process_time()
        async with asyncio.TaskGroup() as tasks:
            self._writers = [tasks.create_task(self._write_until_done(key, start)) for key in self._keys]
            monitors = [tasks.create_task(self._watch_quota())]
            if sys.stderr.isatty():
                monitors.append(tasks.create_task(self._show_progress(start)))
            await asyncio.wait(self._writers)
            self._result.finish(endpoint, perf_counter() - start, process_time() - cpu_start, self._sent)
            for monitor in monitors:
                monitor.cancel()

    async def _write_until_done(self, key: int, start: float) -> None:
        rate, duration = self._workload.rate, self._workload.duration
        while (began := perf_counter()) < start + duration and not (rate and self._sent >= rate * duration):
            if self._sent >= self._allowance.writes:
                self._result.stop_early("the run has used its share of the store's quota")
                return
            self._sent = number = self._sent + 1
            if rate:
                due = start + (number - 1) / rate
                if due > began:
                    await asyncio.sleep(due - began)
                began = min(due, perf_counter())  # a timer may fire slightly early
            await self._write(key, number, began)

    async def _write(self, key: int, number: int, began: float) -> None:
        try:
            await self._keyspace.write(key, self._value(number))
        except asyncio.CancelledError:
            self._uncertain[key].append(number)
            raise
        except EtcdError as error:
            self._result.add_error(error.message, error.cause)
            if isinstance(error, UnknownOutcome):
                self._uncertain[key].append(number)
            elif isinstance(error, KeyNotFound | LeaseLost | PermissionDenied) or "space" in str(error).split():
                self.abort(f"the cluster refuses the writes: {error}")
            await asyncio.sleep(BACKOFF_SECONDS)
        else:
            self._last_acknowledged[key] = number
            self._result.latencies.add(1000 * (perf_counter() - began))

    async def _keep_alive(self) -> None:
        while True:
            await asyncio.sleep(RENEW_SECONDS)
            with suppress(EtcdError):  # if the keys expire, the writers report it
                await self._keyspace.renew()

    async def _watch_quota(self) -> None:
        while True:
            await asyncio.sleep(QUOTA_SECONDS)
            await self._allowance.update(self._sent)

    async def _show_progress(self, start: float) -> None:
        line = ""
        with suppress(OSError):  # the terminal was closed
            try:
                while True:
                    await asyncio.sleep(PROGRESS_SECONDS)
                    line = self._result.progress(perf_counter() - start).ljust(len(line))
                    click.echo(f"\r{line}", nl=False, err=True)
            finally:
                click.echo(f"\r{' ' * len(line + '^C')}\r", nl=False, err=True)

    async def _verify(self, key: int) -> None:
        try:
            value = await self._keyspace.read(key)
        except EtcdError as error:
            self._result.add_error("a key could not be read back", str(error))
            return
        if value is not None and value in map(self._value, [self._last_acknowledged[key], *self._uncertain[key]]):
            self._result.add_verified_key()
        else:
            self._result.add_error("a key lacks its last acknowledged value", f"{self._keyspace.prefix}/{key}")

    async def _clean_up(self) -> None:
        """Removal is idempotent, so it is retried for long enough to outlast a hung member or an election."""
        deadline = perf_counter() + 2 * self._timeout
        while True:
            try:
                return await self._keyspace.remove()
            except EtcdError as error:
                if perf_counter() >= deadline or not isinstance(error, Unavailable | UnknownOutcome):
                    return self._result.add_error("the keys could not be deleted, and will expire", str(error))
            await asyncio.sleep(BACKOFF_SECONDS)


async def _complete_all(requests: Iterable[Awaitable[object]]) -> None:
    """Raises the first error only after all requests have finished, so that none overlaps the cleanup."""
    for outcome in await asyncio.gather(*requests, return_exceptions=True):
        if isinstance(outcome, BaseException):
            raise outcome
