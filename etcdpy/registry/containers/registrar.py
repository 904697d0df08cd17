"""Registers the containers of a Docker daemon.

After each change, the registrar compares everything that runs with everything that it has registered. So an event that
was missed, or a request that failed, has no lasting effect."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Final, NoReturn

from aiodocker import DockerError
from aiohttp import ClientError

from etcdpy.client import AsyncClient, EtcdError
from etcdpy.registry.addresses import own_address
from etcdpy.registry.containers.container import Container
from etcdpy.registry.containers.daemon import connect
from etcdpy.registry.containers.entries import Entries, Layout
from etcdpy.registry.containers.services import Rules, services
from etcdpy.registry.instance import Instance

log = logging.getLogger(__name__)

COMPARE_SECONDS: Final = 60.0
AGAIN_SECONDS: Final = 0.5
UNREACHABLE: Final = (ClientError, DockerError, EtcdError, OSError, TimeoutError)


class Registrar:
    def __init__(self, etcd: AsyncClient, rules: Rules, layout: Layout, *, leaves_failed: bool = False) -> None:
        self._etcd = etcd
        self._rules = rules
        self._entries = Entries(etcd, layout)
        self._leaves_failed = leaves_failed
        self._containers: Mapping[str, Container] = {}
        self._changed = asyncio.Event()
        self._has_begun = False

    async def run(self, docker: str, *, resync: float = 0, attempts: int = 0, pause: float = 2.0) -> NoReturn:
        """Runs for ever. If it can't begin, it makes some more `attempts`, or any number with -1. Then it raises the
        last error."""
        reason = ""
        while True:
            try:
                await self._follow(docker, resync)
            except* UNREACHABLE as failures:
                error = _first(failures)
            # Before Python 3.13, a task group that fails and is cancelled at the same time raises only the failure.
            if (task := asyncio.current_task()) and task.cancelling():
                raise asyncio.CancelledError
            if not self._has_begun and attempts == 0:
                raise error
            attempts -= 1
            if str(error) != reason:
                reason = str(error)
                log.warning("%s; trying again", reason)
            await asyncio.sleep(AGAIN_SECONDS if self._has_begun else pause)

    async def close(self) -> None:
        """Removes all entries."""
        await self._entries.close()

    async def _follow(self, docker: str, resync: float) -> None:
        """Registers the containers until a connection fails."""
        await self._find_address()
        async with connect(docker) as daemon, asyncio.TaskGroup() as tasks:
            self._changed.clear()
            self._entries.may_refresh.set()
            tasks.create_task(self._register(daemon.id, resync))
            tasks.create_task(self._follow_address())
            try:
                await daemon.follow(self._show, resync or COMPARE_SECONDS)
            finally:  # without the daemon, it is unknown whether the containers still run
                self._entries.may_refresh.clear()

    def _show(self, containers: Mapping[str, Container]) -> None:
        if self._leaves_failed:
            failed = {id: replace(one, status="running") for id, one in containers.items() if one.has_failed}
            self._entries.leave(services(failed, self._rules).values())
        self._containers = {id: one for id, one in containers.items() if one.runs}
        self._changed.set()

    async def _register(self, daemon: str, resync: float) -> None:
        await self._changed.wait()
        await self._entries.begin(daemon, self._services())
        self._has_begun = True
        await self._entries.update(self._services())
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._remove_registrators(resync))
            while True:
                await self._changed.wait()
                self._changed.clear()
                await self._entries.update(self._services())

    async def _remove_registrators(self, resync: float) -> None:
        await self._entries.remove_registrators(self._rules.host)
        while resync:
            await asyncio.sleep(resync)
            await self._entries.remove_registrators(self._rules.host)

    async def _follow_address(self) -> None:
        """The host may get another address, or its first one only after the start."""
        while True:
            await asyncio.sleep(COMPARE_SECONDS)
            await self._find_address()
            self._changed.set()

    async def _find_address(self) -> None:
        if not self._rules.is_forced:
            address = await asyncio.to_thread(own_address, self._etcd.session)
            self._rules = replace(self._rules, address=address)

    def _services(self) -> Collection[Instance]:
        return services(self._containers, self._rules).values()


def _first(failures: BaseExceptionGroup[Exception]) -> Exception:
    """Task groups raise groups of exceptions, also within each other."""
    error: BaseException = failures
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    assert isinstance(error, Exception)
    return error
