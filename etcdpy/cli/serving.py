"""What `dns`, `catalog` and `registrar` share: their HTTP ports, and the end after a signal."""

from __future__ import annotations

import asyncio
import contextlib
import signal
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable
from typing import Final

import click
from aiohttp import web

from etcdpy.registry.loading import Loader
from etcdpy.registry.monitoring import Listen, Metric, monitoring, serving
from etcdpy.server.process.garbage import GarbageCollection

GARBAGE_SECONDS: Final = 60.0

metrics_listen = click.option(
    "--metrics-listen", type=Listen.parse, metavar="HOST:PORT", help="Serve /metrics and /readyz at this address."
)


@contextlib.asynccontextmanager
async def listening(application: web.Application, addresses: Iterable[Listen]) -> AsyncIterator[None]:
    async with contextlib.AsyncExitStack() as stack:
        try:
            await stack.enter_async_context(serving(application, addresses))
        except OSError as error:
            raise click.ClickException(str(error)) from None
        yield


def monitored(
    address: Listen | None, metrics: Callable[[], Iterable[Metric]], why_not_ready: Callable[[], str | None]
) -> contextlib.AbstractAsyncContextManager[None]:
    """Serves `/metrics` and `/readyz` inside the block, if there is an address."""
    return listening(monitoring(metrics, why_not_ready), [address]) if address else contextlib.nullcontext()


async def until_stopped(work: Coroutine[None, None, None]) -> None:
    """Runs the work until it fails, or until SIGTERM or Ctrl-C cancels it."""
    task = asyncio.create_task(work)
    for number in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, task.cancel)
    with contextlib.suppress(asyncio.CancelledError):
        await task


async def collect_garbage(loader: Loader) -> None:
    """Excludes the copy of the registry from garbage collections, which would stop the server for 0.1 s. All other
    objects are collected, because asyncio leaves a cycle for each connection, and a reader's connection gets old."""
    garbage = GarbageCollection(time.monotonic)
    await loader.completed.wait()
    garbage.exclude_present_objects()
    while True:
        await asyncio.sleep(GARBAGE_SECONDS)
        garbage.collect_old_objects()
        garbage.check()
