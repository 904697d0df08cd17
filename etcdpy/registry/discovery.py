"""`Discovery` for blocking code, and `AsyncDiscovery` for asyncio: the registered instances, found by name."""

from __future__ import annotations

import asyncio
import os
import threading
from collections.abc import AsyncIterator, Iterator
from functools import partial
from typing import Final, Self

from etcdpy.client import v3
from etcdpy.client.aio.client import AsyncClient
from etcdpy.client.blocking.client import Client
from etcdpy.client.blocking.connections import BlockingStream, Interrupted
from etcdpy.client.derived import as_v2
from etcdpy.client.errors import ClientClosed, EtcdError, Unavailable
from etcdpy.client.flow import now
from etcdpy.client.session import Session
from etcdpy.client.values import Event, Resync
from etcdpy.registry.catalogue import Catalogue, Change, read_if_mentioned
from etcdpy.registry.choice import Choice, Excluded, Order, main_ports
from etcdpy.registry.copy import Copy
from etcdpy.registry.following import Following
from etcdpy.registry.formats import DEFAULT_PREFIXES
from etcdpy.registry.instance import PASSING, Instance

FIRST_COPY_TIMEOUTS: Final = 1.2
"""The first call waits for this number of the client's timeouts, so that the reason for a failure is known."""

REFRESH_SECONDS: Final = 0.5
"""An inherited copy may be old, so lookups wait this long for a current one, unless the cluster is known to be down."""


class Discovery:
    """Service discovery: look up the registered instances of a service.

    Lookups use an in-memory copy of the registry, so they keep working while the cluster is unreachable. Background
    threads keep the copy current.

    Args:
        etcd: A v2 or v3 client. The registry is stored in v2 keys, so a v3 client's `namespace` doesn't apply.
        name: Any name of the service to follow, such as `shop-api` or `api.shop`. By default, all services.
        prefix: The registry's directory. By default, the standard directories of all three v2 formats.

    Example:
        with Discovery(client, "web") as web:
            for instance in web.instances():
                print(instance.address, instance.port)
    """

    def __init__(self, etcd: Client | v3.Client, name: str | None = None, *, prefix: str | None = None) -> None:
        self._etcd = as_v2(etcd, Client)
        self._name = name
        self._prefix = prefix
        self._latest = _SharedCopy(self._etcd, name, prefix, None)
        self._fork_locks: dict[int, threading.RLock] = {}

    @property
    def age(self) -> float:
        """The seconds since the copy was last known to be current. Infinite before the first load."""
        return self._copy.age

    def instances(self, *, all: bool = False) -> list[Instance]:
        """List the passing instances. With `all=True`, include critical instances.

        The first call waits for the registry to load.

        Raises:
            EtcdError: The registry could not be loaded within the client's timeout.
        """
        copy = self._copy
        copy.wait_until_complete()
        return copy.instances(all=all)

    def choose(self, order: Order = "round-robin", *, exclude: Excluded = None) -> Instance | None:
        """Pick one passing instance for load balancing. Returns None if there is none.

        If a container has several ports, its lowest TCP port is used. A name such as `shop-api-9090` selects another.

        Args:
            order: `round-robin`, `random` or `nearest`. `nearest` prefers instances on this host, then those in the
                same network, and rotates among them.
            exclude: One or more instances or IDs to skip. Pass those that have just failed, to retry on another.
        """
        copy = self._copy
        copy.wait_until_complete()
        return copy.choose(order, exclude)

    def changes(self, *, all: bool = False) -> Iterator[Change]:
        """Yield every current instance as `added`, then each change until `close` is called.

        Args:
            all: Include critical instances. By default, an instance that becomes critical is reported as `removed`.

        Raises:
            PermissionDenied: The user may not read the registry.
        """
        copy = self._copy
        with copy.changed:
            changes = copy.catalogue.changes(all=all)
        while not copy.closed.is_set():
            with copy.changed:
                change = changes.next() if copy.has_health else None
                if change is None and not copy.closed.is_set():
                    copy.raise_refusal()
                    copy.changed.wait()
            if change:
                yield change

    def close(self) -> None:
        """Stop following the registry, and end any iteration over `changes`. The client stays open."""
        self._latest.close()

    @property
    def _copy(self) -> _SharedCopy:
        """After a fork, the threads exist only in the parent. So the child gets a copy of its own."""
        if self._latest.process != os.getpid():
            with self._fork_locks.setdefault(os.getpid(), threading.RLock()):
                if self._latest.process != os.getpid():
                    self._latest = _SharedCopy(self._etcd, self._name, self._prefix, self._latest)
        return self._latest

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __del__(self) -> None:
        if hasattr(self, "_latest"):
            self._latest.close()


class _Copy(Copy):
    """The common part of both kinds, without I/O. It contains one service, or all services if the name is None.

    A copy in a forked child or a new event loop inherits the instances of the `previous` copy, and serves them until
    it has read the whole registry."""

    def __init__(self, session: Session, name: str | None, prefix: str | None, previous: _Copy | None) -> None:
        prefixes = DEFAULT_PREFIXES if prefix is None else (prefix,)
        super().__init__(dict.fromkeys(prefixes, partial(read_if_mentioned, (name or "").lower())), maintained=prefixes)
        self.connect(session, name)
        self.catalogue = Catalogue(name)
        self._name = name
        self._choice = Choice(session)
        self._inherited_at: float | None = None
        """When the inherited instances were last known to be current. None if there are none."""
        self._refresh_deadline = now() + REFRESH_SECONDS
        if previous and previous.is_usable:
            self._inherited_at = now() - previous.age
            for key, instance in previous.catalogue.lookup.entries.copy().items():
                self.catalogue.put(key, instance)
            if isinstance(previous.error, Unavailable):
                self._refresh_deadline = 0.0

    @property
    def age(self) -> float:
        inherited_at = self._inherited_at
        return super().age if inherited_at is None else now() - inherited_at

    @property
    def is_usable(self) -> bool:
        return self._inherited_at is not None or self.is_complete

    @property
    def has_health(self) -> bool:
        """Whether disabled instances are known to be critical."""
        return self._inherited_at is not None or self.has_marks

    def apply(self, following: Following, change: Event | Resync | None) -> None:
        """Also call it after an error: the copy is complete without a directory that the user may not read."""
        if change:
            following.apply(change)
        if self._inherited_at is None:
            self.followings[following].load_into(self.catalogue)
        elif self.is_complete:
            self._replace_inherited()

    def _replace_inherited(self) -> None:
        removed = set(self.catalogue.lookup.entries)
        for directory in self.directories:
            removed.difference_update(directory.news)
            directory.load_into(self.catalogue)
        for key in removed:
            self.catalogue.put(key, None)
        self._inherited_at = None

    def is_ready(self) -> bool:
        self.raise_refusal()
        return self.is_complete if self._inherited_at is None else isinstance(self.error, Unavailable)

    def seconds_to_wait(self, timeout: float) -> float:
        if self._inherited_at is None:
            return FIRST_COPY_TIMEOUTS * timeout
        return max(self._refresh_deadline - now(), 0.0)

    def reason(self) -> EtcdError:
        """The error for a caller that has waited too long for the copy."""
        return self.error or Unavailable("the registry did not answer in time", reasons={})

    def instances(self, *, all: bool) -> list[Instance]:
        names = self.catalogue.names if self._name is None else [self._name]
        found = [instance for name in names for instance in self.catalogue.instances(name)]
        return found if all else [instance for instance in found if instance.health == PASSING]

    def choose(self, order: Order, exclude: Excluded) -> Instance | None:
        instances = self.instances(all=True)
        if self._name:
            instances = main_ports(instances, self._name)
        return self._choice.choose([one for one in instances if one.health == PASSING], order, exclude)


class _SharedCopy(_Copy):
    """A copy with its threads. They don't know the `Discovery`, so they end when it is no longer used."""

    def __init__(self, etcd: Client, name: str | None, prefix: str | None, previous: _Copy | None) -> None:
        super().__init__(etcd.session, name, prefix, previous)
        self.process = os.getpid()
        self.changed = threading.Condition()
        self.closed = threading.Event()
        self._etcd = etcd
        for following in self.followings:
            threading.Thread(target=self._follow, args=(following,), name="etcdpy.registry", daemon=True).start()

    def wait_until_complete(self) -> None:
        with self.changed:
            seconds = self.seconds_to_wait(self._etcd.session.timeout)
            if not self.changed.wait_for(self.is_ready, seconds) and not self.is_usable:
                raise self.reason()

    def close(self) -> None:
        if self.process != os.getpid():
            return  # a forked child shares the connections with its parent
        self.closed.set()
        for following in self.followings:
            if isinstance(stream := following.stream, BlockingStream):  # its thread may drop it
                stream.interrupt()
        with self.changed:
            self.changed.notify_all()

    def _follow(self, following: Following) -> None:
        try:
            while True:
                change = self._etcd.run(following.next(), self.closed)
                with self.changed:
                    self.apply(following, change)
                    self.changed.notify_all()
        except (ClientClosed, Interrupted):
            following.close()
            self.close()


class AsyncDiscovery:
    """Service discovery: look up the registered instances of a service, with asyncio.

    Lookups use an in-memory copy of the registry, so they keep working while the cluster is unreachable. Background
    tasks start on first use and keep the copy current.

    Args:
        etcd: A v2 or v3 client. The registry is stored in v2 keys, so a v3 client's `namespace` doesn't apply.
        name: Any name of the service to follow, such as `shop-api` or `api.shop`. By default, all services.
        prefix: The registry's directory. By default, the standard directories of all three v2 formats.

    Example:
        async with AsyncDiscovery(client, "web") as web:
            for instance in await web.instances():
                print(instance.address, instance.port)
    """

    def __init__(
        self, etcd: AsyncClient | v3.AsyncClient, name: str | None = None, *, prefix: str | None = None
    ) -> None:
        self._etcd = as_v2(etcd, AsyncClient)
        self._name = name
        self._prefix = prefix
        self._latest: _AsyncCopy | None = None

    @property
    def age(self) -> float:
        """The seconds since the copy was last known to be current. Infinite before the first load."""
        return self._latest.age if self._latest else float("inf")

    async def instances(self, *, all: bool = False) -> list[Instance]:
        """List the passing instances. With `all=True`, include critical instances.

        The first call waits for the registry to load.

        Raises:
            EtcdError: The registry could not be loaded within the client's timeout.
        """
        copy = self._copy
        await copy.wait_until_complete()
        return copy.instances(all=all)

    async def choose(self, order: Order = "round-robin", *, exclude: Excluded = None) -> Instance | None:
        """Pick one passing instance for load balancing. Returns None if there is none.

        If a container has several ports, its lowest TCP port is used. A name such as `shop-api-9090` selects another.

        Args:
            order: `round-robin`, `random` or `nearest`. `nearest` prefers instances on this host, then those in the
                same network, and rotates among them.
            exclude: One or more instances or IDs to skip. Pass those that have just failed, to retry on another.
        """
        copy = self._copy
        await copy.wait_until_complete()
        return copy.choose(order, exclude)

    async def changes(self, *, all: bool = False) -> AsyncIterator[Change]:
        """Yield every current instance as `added`, then each change until `close` is called.

        Args:
            all: Include critical instances. By default, an instance that becomes critical is reported as `removed`.

        Raises:
            PermissionDenied: The user may not read the registry.
        """
        copy = self._copy
        changes = copy.catalogue.changes(all=all)
        while not copy.is_closed:
            if copy.has_health and (change := changes.next()):
                yield change
            else:
                copy.raise_refusal()
                await copy.changed.wait()

    async def close(self) -> None:
        """Stop following the registry, and end any iteration over `changes`. The client stays open."""
        if self._latest:
            self._latest.close()

    @property
    def _copy(self) -> _AsyncCopy:
        """Each event loop has its own tasks, so it gets a copy of its own."""
        if self._latest is None or self._latest.loop is not asyncio.get_running_loop():
            previous = self._latest if self._latest and not self._latest.is_closed else None
            self._latest = _AsyncCopy(self._etcd, self._name, self._prefix, previous)
        return self._latest

    async def __aenter__(self) -> Self:
        _ = self._copy
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __del__(self) -> None:
        copy = getattr(self, "_latest", None)
        if copy and not copy.loop.is_closed():
            copy.loop.call_soon_threadsafe(copy.close)


class _AsyncCopy(_Copy):
    """A copy with its tasks."""

    def __init__(self, etcd: AsyncClient, name: str | None, prefix: str | None, previous: _Copy | None) -> None:
        super().__init__(etcd.session, name, prefix, previous)
        self.loop = asyncio.get_running_loop()
        self.changed = asyncio.Event()
        """Set after the next change. Then there is a new event."""
        self.is_closed = False
        self._etcd = etcd
        self._tasks = [asyncio.create_task(self._follow(following)) for following in self.followings]

    async def wait_until_complete(self) -> None:
        try:
            async with asyncio.timeout(self.seconds_to_wait(self._etcd.session.timeout)):
                while not self.is_ready():
                    await self.changed.wait()
        except TimeoutError:
            if not self.is_usable:
                raise self.reason() from None

    def close(self) -> None:
        self.is_closed = True
        for task in self._tasks:
            task.cancel()
        self._notify()

    async def _follow(self, following: Following) -> None:
        try:
            while True:
                self.apply(following, await self._etcd.run(following.next()))
                self._notify()
        except ClientClosed:
            self.close()
        finally:
            following.close()

    def _notify(self) -> None:
        changed, self.changed = self.changed, asyncio.Event()
        changed.set()
