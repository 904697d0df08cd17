"""`Registration` for blocking code, and `AsyncRegistration` for asyncio: an instance that others find by name."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import socket
import threading
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import AsyncExitStack, ExitStack
from dataclasses import replace
from functools import partial
from queue import Empty, SimpleQueue
from typing import TYPE_CHECKING, ClassVar, Final, Generic, Self, TypeVar, cast

from etcdpy.client.aio.client import AsyncClient
from etcdpy.client.aio.removals import remove_despite_cancel
from etcdpy.client.blocking.client import Client
from etcdpy.client.blocking.connections import BlockingStream, Connections, Interrupted
from etcdpy.client.derived import as_v2
from etcdpy.client.errors import ClientClosed, InvalidRequest, NotADirectory, NotAFile, PermissionDenied
from etcdpy.client.flow import Flow, now
from etcdpy.registry.addresses import SLOW_DNS_SECONDS, own_address, own_address_async
from etcdpy.registry.checks import loopback_hint, make_check
from etcdpy.registry.formats import Format, Formats, checked_part, default_prefix, entry_value, key_of
from etcdpy.registry.health import Checking, Policy
from etcdpy.registry.instance import CRITICAL, Instance
from etcdpy.registry.registered_keys import RegisteredKeys
from etcdpy.registry.restricted import is_routing_tag
from etcdpy.registry.shared_entry import SharedEntry
from etcdpy.registry.sigterm import before_sigterm
from etcdpy.registry.v3.layouts import v3_settings

if TYPE_CHECKING:
    from etcdpy.client import v3
    from etcdpy.registry.v3.publication import Publication

log = logging.getLogger(__name__)

MISTAKES: Final = (InvalidRequest, NotADirectory, NotAFile, PermissionDenied)
"""These errors don't end by themselves. So they are raised at the beginning."""

AnyClient = TypeVar("AnyClient", Client, AsyncClient)


class _Registered(Generic[AnyClient]):
    _v2_class: type[AnyClient]
    _DNS_SECONDS: ClassVar[float] = SLOW_DNS_SECONDS
    """How long the constructor may wait for the members' names, which decide this host's address."""

    def __init__(
        self,
        etcd: AnyClient | v3.Client | v3.AsyncClient,
        name: str,
        *,
        port: int,
        address: str | None = None,
        id: str | None = None,
        protocol: str | None = None,
        tags: Iterable[str] = (),
        attributes: Mapping[str, str] | None = None,
        ttl: int | None = 15,
        format: str | Iterable[str] = Format.JSON,
        prefix: str | None = None,
        domain: str | None = None,
        host: str | None = None,
        check: str | None = None,
        interval: float = 10,
        timeout: float = 2,
        passes: int = 1,
        failures: int = 3,
        remove_after: float | None = None,
    ) -> None:
        """
        Args:
            etcd: A v2 or v3 client. A v3 client's `namespace` applies only to the v3 formats.
            name: The service name.
            address: The address to advertise. By default, this host's address as seen by the cluster.
            id: The instance ID. By default, it is built from `host` or else the address, the name and the port.
            protocol: `tcp` or `udp`. The default is `tcp`, unless `check` is `udp`.
            ttl: The number of seconds after which the entry expires if the process dies.
            format: The formats to write, as a list or a comma-separated string: at most one of `json`, `registrator`
                and `skydns` for a v2 key, plus `coredns` and `grpc` for v3 keys.
            prefix: The registry's directory. The default depends on the format.
            domain: The DNS domain for the `coredns` format.
            host: The machine's name. By default, its hostname.
            check: A health check: `tcp`, `udp`, `http[s]:/PATH`, `grpc[s]` or `exec:COMMAND`.
            interval: The seconds between health checks.
            timeout: The seconds after which a health check fails.
            passes: The number of consecutive successes that make the instance passing.
            failures: The number of consecutive failures that make the instance critical.
            remove_after: Deregister an instance that has been critical for this many seconds, until it recovers.
        """
        self._given_address, self._given_id, self._given_host, self._given_check = address, id, host, check
        protocol = protocol or ("udp" if check == "udp" else "tcp")
        self._given_client: AnyClient | v3.Client | v3.AsyncClient = etcd
        self._described = Instance(
            checked_part("name", name),
            "",  # the id and the address come from `_place_at`
            "",
            _port(port),
            _choice("protocol", protocol, ("tcp", "udp")),
            [*tags],
            dict(attributes or {}),
            CRITICAL,
            host or socket.gethostname(),
        )
        formats = Formats.parse(format)
        self._format = formats.v2
        # Without a v2 format, no v2 flow runs on the client.
        self._etcd: AnyClient = as_v2(etcd, self._v2_class) if self._format else cast(AnyClient, etcd)
        self._prefix = prefix or default_prefix(self._format)
        self._ttl = ttl
        self._v3 = v3_settings(formats, self._prefix, domain, ttl)
        self._policy = Policy(interval, timeout, passes, failures, remove_after)
        self._place_at(address or own_address(etcd.session, self._DNS_SECONDS))
        self._begin()

    @property
    def instance(self) -> Instance:
        """The registered instance, with its current health."""
        return self._checking.latest

    def _place_at(self, address: str) -> None:
        """Sets all that depends on the address."""
        one = self._described
        id = f"{self._given_host or address}:{one.name}:{one.port}{':udp' if one.protocol == 'udp' else ''}"
        self._described = replace(one, id=checked_part("id", self._given_id or id), address=address)
        self._key = key_of(self._prefix, one.name, self._described.id)
        self._check = make_check(self._given_check, self._described)

    def _begin(self) -> None:
        """For each block, there is a new entry. It belongs to the process that begins the block."""
        self._process = os.getpid()
        self._entry = SharedEntry(self._etcd.session, self._key, ttl=self._ttl, port=self._described.port)
        described = replace(self._described, registered=int(time.time()))
        hint = partial(loopback_hint, described.address, described.port) if described.protocol == "tcp" else str
        self._checking = Checking(described, self._check, self._policy, hint=hint)
        self._publication: Publication | None = None

    def _begin_keys(self) -> RegisteredKeys:
        if self._v3:
            from etcdpy.registry.v3.publication import Publication

            self._publication = Publication(self._given_client, self._v3)
        return RegisteredKeys(self._etcd.candidates, self._entry, self._publication)

    def _publish(self) -> None:
        if self._publication:
            self._publication.set(filter(None, [self._checking.instance]))

    def _changed(self, wake_v2: Callable[[], object]) -> None:
        self._publish()
        if self._format:
            wake_v2()

    def _update(self) -> Flow[float]:
        assert self._format
        checked = self._checking.instance
        self._entry.value = entry_value(checked, self._format) if checked else None
        self._entry.is_passing = checked is not None and checked.health != CRITICAL
        return self._entry.update()

    def _raise_mistake(self) -> None:
        self._etcd.candidates.require_open()
        for error in (self._entry.error, *(self._publication.errors if self._publication else ())):
            if isinstance(error, MISTAKES):
                raise error
        if self._entry.is_restricted and (ignored := [*filter(is_routing_tag, self._described.tags)]):
            log.warning("%s: an application may not define routes, so these tags are ignored: %s", self._key, ignored)

    def _remove_on_sigterm(self, keys: RegisteredKeys, seconds: float) -> None:
        """Uses connections of its own: the interrupted code may hold locks of the others, and an event loop that waits
        for this function can't send anything."""
        self._entry.got_sigterm = True
        keys.remove(seconds, self._run_apart)
        self._checking.stop()

    def _run_apart(self, flow: Flow[None]) -> None:
        with contextlib.closing(Connections(self._etcd.session.credentials, self._etcd.tls)) as connections:
            connections.run(flow)


class Registration(_Registered[Client]):
    """A context manager that registers a service instance for service discovery.

    A background thread renews the entry, and recreates it if it is lost. The entry is removed when the block exits,
    when the client is closed, and on SIGTERM. If the cluster is unreachable, the program keeps running, and the entry
    is updated when the cluster recovers. Workers that register the same address and port share one entry, which
    remains until the last of them exits.

    Example:
        with Registration(client, "web", port=8080, tags=["blue"]) as registration:
            print(registration.instance.id)  # serve requests here
    """

    _v2_class = Client

    def __enter__(self) -> Self:
        self._begin()
        with ExitStack() as stack:
            keys = self._begin_keys()
            stack.enter_context(before_sigterm(partial(self._remove_on_sigterm, keys)))
            stack.callback(keys.end, self._etcd.run)
            self._etcd.candidates.add(keys)
            self._checking.run_once()
            self._publish()
            deadline = now() + self._etcd.session.timeout
            seconds = self._etcd.run(self._update()) if self._format else None
            if self._publication:
                self._publication.wait(deadline - now())
            self._raise_mistake()
            news: SimpleQueue[bool] = SimpleQueue()
            if seconds is not None:
                name = f"etcdpy keeps {self._key}"
                threading.Thread(target=self._keep, args=(seconds, news), name=name, daemon=True).start()
                stack.callback(news.put, False)
                stack.callback(self._start_watch(partial(news.put, True)))
            self._checking.start(partial(self._changed, partial(news.put, True)))
            stack.callback(self._checking.stop)
            self._resources = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        if self._process == os.getpid():  # a forked child leaves the entry to its parent
            self._resources.close()

    def _start_watch(self, wake: Callable[[], object]) -> Callable[[], None]:
        """Watch the entry in a thread. Returns the function that stops it."""
        entry, stopped = self._entry, threading.Event()

        def watch() -> None:
            with contextlib.suppress(ClientClosed, Interrupted):
                self._etcd.run(entry.watch(wake), stopped)

        def stop() -> None:
            stopped.set()
            if isinstance(stream := entry.stream, BlockingStream):
                stream.interrupt()

        threading.Thread(target=watch, name=f"etcdpy watches {self._key}", daemon=True).start()
        return stop

    def _keep(self, seconds: float, news: SimpleQueue[bool]) -> None:
        """Ends when it gets False."""
        with contextlib.suppress(ClientClosed):
            while _take(news, seconds):
                seconds = self._etcd.run(self._update())


class AsyncRegistration(_Registered[AsyncClient]):
    """The asyncio version of `Registration`. A background task renews the entry.

    Example:
        async with AsyncRegistration(client, "web", port=8080) as registration:
            print(registration.instance.id)  # serve requests here
    """

    _v2_class = AsyncClient
    _DNS_SECONDS = 0.0  # `async with` waits instead, and so other tasks go on

    async def __aenter__(self) -> Self:
        if not self._given_address:
            self._place_at(await own_address_async(self._etcd.session))
        self._begin()
        async with AsyncExitStack() as stack:
            keys = self._begin_keys()
            stack.enter_context(before_sigterm(partial(self._remove_on_sigterm, keys)))
            stack.push_async_callback(lambda: remove_despite_cancel(keys.end_async(self._etcd.run)))
            self._etcd.candidates.add(keys)
            await asyncio.to_thread(self._checking.run_once)
            self._publish()
            deadline = now() + self._etcd.session.timeout
            seconds = await self._etcd.run(self._update()) if self._format else None
            if self._publication:
                await asyncio.to_thread(self._publication.wait, deadline - now())
            self._raise_mistake()
            news = asyncio.Event()
            if seconds is not None:
                stack.callback(asyncio.create_task(self._keep(seconds, news)).cancel)
                stack.callback(asyncio.create_task(self._watch(news)).cancel)
            wake = partial(asyncio.get_running_loop().call_soon_threadsafe, news.set)
            self._checking.start(partial(self._changed, wake))
            stack.push_async_callback(asyncio.to_thread, self._checking.stop)
            stack.callback(self._checking.cancel)  # if the task is cancelled, `stop` may never get a thread
            self._resources = stack.pop_all()
        return self

    async def __aexit__(self, *_: object) -> None:
        if self._process == os.getpid():
            await self._resources.aclose()

    async def _watch(self, news: asyncio.Event) -> None:
        with contextlib.suppress(ClientClosed):
            await self._etcd.run(self._entry.watch(news.set))

    async def _keep(self, seconds: float, news: asyncio.Event) -> None:
        with contextlib.suppress(ClientClosed):
            while True:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(seconds):
                        await news.wait()
                news.clear()
                seconds = await self._etcd.run(self._update())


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
