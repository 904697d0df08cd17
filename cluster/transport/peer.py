"""Keeps the outgoing connection to one member open.

As in etcd, each member opens a connection to each other member, and sends only its own messages there. If the network
fails in one direction, only the connection for this direction is lost. `outbound` sends the messages.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
from collections.abc import Callable, Sequence

from cluster.errors import without_frames
from cluster.process.logs import get_logger
from cluster.transport.dial import Connection, DialError, Dialler, describe, dns_problem
from cluster.transport.handshake import (
    CONFLICT,
    ETCDS_STATUSES,
    FOREIGN,
    GONE,
    IS_ETCD,
    MISMATCH,
    OTHER_TOKEN,
    STREAM_PATH,
    UPGRADE,
    Identity,
    request_headers,
    with_advice,
)
from cluster.transport.introduction import DataCheck, Introduction, as_header, from_headers
from cluster.transport.outbound import Outbound
from cluster.transport.questions import ask_members
from cluster.transport.stats import TransportStats
from etcdpy.base.names.urls import places

HANDSHAKE_SECONDS = 5.0
PING_SECONDS = 1.0
FLUSH_SECONDS = 1.0
BACKOFF_FIRST_SECONDS = 0.05
BACKOFF_LAST_SECONDS = 1.0
STABLE_SECONDS = 2.0  # a connection that lasted less counts as a failed attempt

log = get_logger(__name__)

CONNECTED = "peer connected: established TCP streaming connection with remote peer"
"""Start scripts wait for these words of etcd."""

_DEFAULT_URL = "http://localhost:2380"
"""A member states it if the flags `--initial-*` were dropped after its first start. That is no move."""


class Peer:
    """Another member. The task `run` keeps the connection for `outbound` open.

    `on_unreachable` is called when the connection is lost or messages were dropped, `on_refused` with the HTTP status
    when the member rejects the connection. `data_check` must accept each connection before it is used.
    """

    def __init__(
        self,
        member_id: int,
        urls: Sequence[str],
        identity: Identity,
        *,
        stats: TransportStats,
        dialler: Dialler,
        random: random.Random,
        on_unreachable: Callable[[], None],
        on_refused: Callable[[int], None],
        data_check: DataCheck | None = None,
    ) -> None:
        self.member_id = member_id
        self._known_urls = tuple(urls)
        self._stated_urls: tuple[str, ...] = ()
        self._guessed_urls: tuple[str, ...] = ()  # only for dialling: they vouch for no caller's certificate
        self.active_since: float | None = None
        self.outbound = Outbound(member_id, stats, on_unreachable)
        self._identity = identity
        self._dialler = dialler
        self.route = dialler
        """The dialler that has opened the latest connection. Snapshots take the same way."""
        self._caller_address = ""
        self._has_moved = False
        """Whether `_caller_address` has changed since the last connection to one of the URLs."""
        self._random = random
        self._on_unreachable = on_unreachable
        self._on_refused = on_refused
        self._data_check = data_check
        self._wakeup = asyncio.Event()
        self._logged: set[tuple[str, int | str]] = set()

    @property
    def urls(self) -> tuple[str, ...]:
        """The URLs in the membership, and then those to which the member may have moved."""
        return (*self._known_urls, *self._stated_urls)

    def has_called(self, address: str) -> None:
        """The member has passed the checks of a caller, from this address."""
        self._has_moved |= self._caller_address not in ("", address)
        self._caller_address = address

    def called_from(self, urls: Sequence[str]) -> None:
        """The member states these URLs. If it has moved, it needs our messages there to change its URLs in the
        cluster."""
        others = self._other_urls(urls)
        if others and others != self._stated_urls:
            log.warning(
                "peer advertises other URLs than the cluster has for it: if it has moved, run `etcdctl member update`",
                extra={"fields": self._fields(known=",".join(self._known_urls), advertised=",".join(others))},
            )
        self._stated_urls = others

    def _other_urls(self, urls: Sequence[str]) -> tuple[str, ...]:
        """A URL with another scheme is ignored, so that TLS is never given up."""
        schemes = tuple(f"{url.partition(':')[0]}:" for url in self._known_urls)
        known = places((*self._known_urls, _DEFAULT_URL))
        return tuple(url for url in urls if not places([url]) <= known and url.startswith(schemes))

    def check_swap(self, own_registered_urls: Sequence[str]) -> None:
        """If this process runs at the member's URLs, look for the member at ours. Otherwise, two members with each
        other's volumes would only call themselves."""
        if places(self._known_urls) == places(self._identity.peer_urls) != places([_DEFAULT_URL]):
            self._guessed_urls = self._other_urls(own_registered_urls)

    def update(self, urls: Sequence[str]) -> None:
        """Changes the URLs for the next connection. The present one stays, as in etcd: the member listens on its new
        URLs only after a restart, and until then it needs our messages, also to learn that the change is committed."""
        if self._known_urls != tuple(urls):
            self._known_urls, self._stated_urls, self._guessed_urls = tuple(urls), (), ()
            self.wake()

    def wake(self) -> None:
        """Tries to connect now instead of waiting, because the member is probably reachable."""
        self._wakeup.set()

    async def run(self) -> None:
        """Connects again whenever the connection is lost, until this task is cancelled. Waits longer after each
        failure."""
        backoff = BACKOFF_FIRST_SECONDS
        while True:
            self._wakeup.clear()
            lasted = await self._attempt()
            backoff = BACKOFF_FIRST_SECONDS if lasted >= STABLE_SECONDS else min(2 * backoff, BACKOFF_LAST_SECONDS)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(backoff * self._random.uniform(0.5, 1.0)):
                    await self._wakeup.wait()

    async def _attempt(self) -> float:
        """Tries the URLs in order, and uses the first connection until it is lost. Returns how many seconds it
        lasted."""
        for url in dict.fromkeys((*self.urls, *self._guessed_urls)):
            connection = await self._dial(url)
            if connection is not None:
                return await self._hold(connection, url)
        return 0.0

    async def _open(self, url: str, dialler: Dialler) -> Connection | None:
        """None if the two data directories don't belong together. Raises DialError, TimeoutError."""
        headers = {
            "Connection": "Upgrade",
            "Upgrade": UPGRADE,
            **request_headers(self._identity, self.member_id),
            **(as_header(self._data_check.introduce(self.member_id)) if self._data_check else {}),
        }
        async with asyncio.timeout(HANDSHAKE_SECONDS):
            connection, response = await dialler.exchange_heads(url, "GET", STREAM_PATH, headers, expect=101)
        if not await self._meet(connection, from_headers(response), url):
            return None
        self.route = dialler
        return connection

    async def _dial(self, url: str) -> Connection | None:
        try:
            connection = await self._open(url, self._dialler)
            self._has_moved = False
            return connection
        except DialError as error:
            lacks_dns = self._report_failure(url, error)
            if error.status in (GONE, MISMATCH):
                await self._compare_members(url, is_refused=True, has_other_token=OTHER_TOKEN in str(error))
            if self._data_check is not None and FOREIGN in str(error):
                self._data_check.hear_refusal(self.member_id)
            if error.status:
                self._on_refused(error.status)
        except TimeoutError:
            lacks_dns = self._report_failure(url, DialError("no answer in time"))
        return await self._call_back(url) if self._has_moved or (lacks_dns and self._caller_address) else None

    def _report_failure(self, url: str, error: DialError) -> bool:
        """Returns whether DNS may be the cause. That holds for any failure at a name's last good address, because
        another host may have it by now, as after a restart of several containers."""
        reason = IS_ETCD if error.status in ETCDS_STATUSES else with_advice(str(error))
        problem = "" if error.is_dns else dns_problem(url)
        lacks_dns = error.is_dns or bool(problem)
        reason = f"{problem}, and at its last address: {reason}" if problem else reason
        self._warn_once(url, error.status, reason, is_dns=lacks_dns)
        return lacks_dns

    async def _call_back(self, url: str) -> Connection | None:
        """Kubernetes may publish a pod's name only when the pod is ready, and for that the member needs our messages.
        And DNS caches keep a recreated pod's old address. So we try the address from which it has called. Behind NAT or
        a proxy, somebody else may be there, so a refusal says nothing about our membership."""
        address = self._caller_address
        try:
            return await self._open(url, self._dialler.at(address))
        except (DialError, TimeoutError) as error:
            self._warn_once(url, 0, f"at {address}, from which it has called: {describe(error)}")
        return None

    async def _meet(self, connection: Connection, theirs: Introduction | None, url: str) -> bool:
        """Checks the peer's introduction, and stores it. Returns whether the connection may be used."""
        check = self._data_check
        if check is None:
            return True
        is_accepted = False
        try:
            if theirs is None and not await self._compare_members(url, is_refused=False):
                return False
            if not check.accepts(self.member_id, theirs):
                self._warn_once(url, CONFLICT, "the data directories don't belong together")
                return False
            if theirs is not None:
                await check.remember(self.member_id, theirs)
            is_accepted = True
            return True
        finally:
            if not is_accepted:
                connection.abort()

    async def _compare_members(self, url: str, *, is_refused: bool, has_other_token: bool = False) -> bool:
        """Without an introduction, a blank member asks whether it has run before. False if it gets no response."""
        if self._data_check is not None and self._data_check.is_blank:
            try:
                theirs = await ask_members([url], self._dialler)
                self._data_check.compare(self.member_id, theirs, is_refused=is_refused, has_other_token=has_other_token)
            except DialError as error:
                self._warn_once(url, error.status, str(error))
                return False
        return True

    async def _hold(self, connection: Connection, url: str) -> float:
        """Uses the connection until it is lost. Returns how many seconds it lasted. When cancelled, it first sends the
        remaining data."""
        clock = asyncio.get_running_loop().time
        self.active_since = clock()
        self._logged.clear()
        log.info(CONNECTED, extra={"fields": self._fields(url=url)})
        self.outbound.connected(connection.writer.transport)
        try:
            reason = await self._until_lost(connection)
            seconds = clock() - self.active_since
        except asyncio.CancelledError as cancellation:
            await connection.close(FLUSH_SECONDS)
            raise without_frames(cancellation) from None  # a timeout in its frames refers to this task
        finally:
            self.active_since = None
            self.outbound.lost()
            connection.abort()
        log.warning("peer lost", extra={"fields": self._fields(url=url, reason=reason)})
        self._on_unreachable()
        return seconds

    async def _until_lost(self, connection: Connection) -> str:
        """Returns the reason when the connection is lost. Sends a ping after each second without messages, so that both
        sides notice a lost connection (see dial.DEAD_AFTER_MS and inbound.IDLE_SECONDS)."""
        while True:
            try:
                async with asyncio.timeout(PING_SECONDS) as period:
                    data = await connection.reader.read(1)
                return "data on a one-way stream" if data else "closed by peer"
            except OSError as error:  # includes the kernel's timeout, which is a TimeoutError, too
                if not period.expired():
                    return describe(error)
            self.outbound.ping_if_silent()

    def _warn_once(self, url: str, status: int, reason: str, *, is_dns: bool = False) -> None:
        """Logs each kind of failure once until the next success, not at every attempt."""
        kind = url, "DNS" if is_dns else status
        if kind not in self._logged:
            self._logged.add(kind)
            log.warning(
                "peer rejected our connection" if status else "peer unreachable",
                extra={"fields": self._fields(url=url, reason=reason)},
            )

    def _fields(self, **more: str) -> dict[str, str]:
        return {"peer": f"{self.member_id:x}", **more}
