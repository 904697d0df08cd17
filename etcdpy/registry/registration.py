"""`Registration` for blocking code, and `AsyncRegistration` for asyncio: an instance that others find by name."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import threading
import time
from collections.abc import Iterable, Mapping
from contextlib import AsyncExitStack, ExitStack
from dataclasses import replace
from functools import partial
from queue import Empty, SimpleQueue
from typing import Final, Generic, Self, TypeVar

from etcdpy.client.aio.client import AsyncClient
from etcdpy.client.blocking.client import Client
from etcdpy.client.blocking.connections import Connections
from etcdpy.client.errors import ClientClosed, InvalidRequest, NotADirectory, NotAFile, PermissionDenied
from etcdpy.client.flow import Flow
from etcdpy.registry.addresses import own_address
from etcdpy.registry.checks import make_check
from etcdpy.registry.entry import Entry
from etcdpy.registry.formats import Format, checked_part, default_prefix, entry_value, key_of
from etcdpy.registry.health import Checking, Policy
from etcdpy.registry.instance import CRITICAL, Instance
from etcdpy.registry.sigterm import before_sigterm

MISTAKES: Final = (InvalidRequest, NotADirectory, NotAFile, PermissionDenied)
"""These errors don't end by themselves. So they are raised at the beginning."""

AnyClient = TypeVar("AnyClient", Client, AsyncClient)


class _Registered(Generic[AnyClient]):
    def __init__(
        self,
        etcd: AnyClient,
        name: str,
        *,
        port: int,
        address: str | None = None,
        id: str | None = None,
        protocol: str | None = None,
        tags: Iterable[str] = (),
        attributes: Mapping[str, str] | None = None,
        ttl: int | None = 15,
        format: Format | str = Format.JSON,
        prefix: str | None = None,
        host: str | None = None,
        check: str | None = None,
        interval: float = 10,
        timeout: float = 2,
        passes: int = 1,
        failures: int = 3,
        remove_after: float | None = None,
    ) -> None:
        """Without `address`, this is the address of this host that the members of the cluster can reach. `check` is
        `tcp`, `udp`, `http:/PATH`, `https:/PATH` or `exec:COMMAND`. The default `protocol` is `tcp`, or `udp` with
        this check. The default `id` contains the address, because several hosts may have the same name."""
        address = address or own_address(etcd.session)
        protocol = protocol or ("udp" if check == "udp" else "tcp")
        self._etcd: AnyClient = etcd
        self._described = Instance(
            checked_part("name", name),
            checked_part("id", id or f"{host or address}:{name}:{port}{':udp' if protocol == 'udp' else ''}"),
            address,
            _port(port),
            _choice("protocol", protocol, ("tcp", "udp")),
            [*tags],
            dict(attributes or {}),
            CRITICAL,
            host or socket.gethostname(),
        )
        self._format = Format(_choice("format", format, [*Format]))
        self._key = key_of(prefix or default_prefix(self._format), name, self._described.id)
        self._ttl = ttl
        self._check = make_check(check, self._described)
        self._policy = Policy(interval, timeout, passes, failures, remove_after)
        self._begin()

    @property
    def instance(self) -> Instance:
        """What is registered, with its present health."""
        return self._checking.instance or self._described

    def _begin(self) -> None:
        """For each block, there is a new entry. It belongs to the process that begins the block."""
        self._process = os.getpid()
        self._entry = Entry(self._etcd.session, self._key, ttl=self._ttl)
        described = replace(self._described, registered=int(time.time()))
        self._checking = Checking(described, self._check, self._policy)

    def _update(self) -> Flow[float]:
        checked = self._checking.instance
        self._entry.value = entry_value(checked, self._format) if checked else None
        return self._entry.update()

    def _raise_mistake(self) -> None:
        if isinstance(self._entry.error, MISTAKES):
            raise self._entry.error

    def _remove_on_sigterm(self, seconds: float) -> None:
        """Uses connections of its own: the interrupted code may hold locks of the others, and an event loop that waits
        for this function can't send anything."""
        connections = Connections(self._etcd.session.credentials, self._etcd.tls)
        connections.run(self._entry.remove(seconds))
        connections.close()
        self._checking.stop()


class Registration(_Registered[Client]):
    """Inside the `with` block, others find this instance by the name of its service.

    A thread refreshes the entry, and writes it again if it was lost. The entry is removed at the end of the block, and
    when SIGTERM arrives. If the program dies, the entry ends after `ttl` seconds. While the cluster is unreachable,
    the program goes on, and the entry is updated when the cluster is back."""

    def __enter__(self) -> Self:
        self._begin()
        with ExitStack() as stack:
            stack.enter_context(before_sigterm(self._remove_on_sigterm))
            stack.callback(self._remove)
            self._checking.run_once()
            seconds = self._etcd.run(self._update())
            self._raise_mistake()
            news: SimpleQueue[bool] = SimpleQueue()
            name = f"etcdpy keeps {self._key}"
            threading.Thread(target=self._keep, args=(seconds, news), name=name, daemon=True).start()
            stack.callback(news.put, False)
            self._checking.start(lambda: news.put(True))
            stack.callback(self._checking.stop)
            self._resources = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        if self._process == os.getpid():  # a forked child leaves the entry to its parent
            self._resources.close()

    def _keep(self, seconds: float, news: SimpleQueue[bool]) -> None:
        """Ends when it gets False."""
        with contextlib.suppress(ClientClosed):
            while _take(news, seconds):
                seconds = self._etcd.run(self._update())

    def _remove(self) -> None:
        self._etcd.run(self._entry.remove())


class AsyncRegistration(_Registered[AsyncClient]):
    """`Registration` for asyncio: `async with AsyncRegistration(…)`. A task refreshes the entry."""

    async def __aenter__(self) -> Self:
        self._begin()
        async with AsyncExitStack() as stack:
            stack.enter_context(before_sigterm(self._remove_on_sigterm))
            stack.push_async_callback(self._remove)
            await asyncio.to_thread(self._checking.run_once)
            seconds = await self._etcd.run(self._update())
            self._raise_mistake()
            news = asyncio.Event()
            stack.callback(asyncio.create_task(self._keep(seconds, news)).cancel)
            self._checking.start(partial(asyncio.get_running_loop().call_soon_threadsafe, news.set))
            stack.push_async_callback(asyncio.to_thread, self._checking.stop)
            self._resources = stack.pop_all()
        return self

    async def __aexit__(self, *_: object) -> None:
        if self._process == os.getpid():
            await self._resources.aclose()

    async def _keep(self, seconds: float, news: asyncio.Event) -> None:
        with contextlib.suppress(ClientClosed):
            while True:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(seconds):
                        await news.wait()
                news.clear()
                seconds = await self._etcd.run(self._update())

    async def _remove(self) -> None:
        await self._etcd.run(self._entry.remove())


def _take(news: SimpleQueue[bool], seconds: float) -> bool:
    """Returns True if there is nothing within this time."""
    try:
        return news.get(timeout=seconds)
    except Empty:
        return True


def _port(port: int) -> int:
    if type(port) is not int or not 0 < port < 65_536:
        raise ValueError(f"port {port!r}: expected a number from 1 to 65535")
    return port


def _choice(field: str, value: str, choices: Iterable[str]) -> str:
    if value not in choices:
        raise ValueError(f"{field} {value!r}: expected one of {', '.join(choices)}")
    return value
