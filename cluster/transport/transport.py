"""Sends raft messages to other members, and receives theirs (`cluster.ready.TransportPort`).

It has a `Peer` with an outgoing connection for each other member, the incoming connections, and the running snapshot
transfers. `handler.peer_handler` passes incoming connections to it.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Final, Protocol

from cluster.errors import without_frames
from cluster.members.membership import Member, Membership
from cluster.process.log_limit import HOUR_SECONDS, LogLimit
from cluster.process.logs import get_logger
from cluster.tls.certificate import Certificate
from cluster.transport.dial import DialError, Dialler
from cluster.transport.handshake import (
    CONFLICT,
    FOREIGN,
    GONE,
    OTHER_RECEIVER,
    Identity,
    Refusal,
    check,
    stated_urls,
    stated_version,
    with_advice,
)
from cluster.transport.inbound import InboundStream
from cluster.transport.introduction import DataCheck, as_header, from_headers
from cluster.transport.peer import Peer
from cluster.transport.questions import ask_members
from cluster.transport.snapshots import (
    ByteReader,
    ContestedBody,
    SnapshotError,
    SnapshotFiles,
    SnapshotRoom,
    receive_snapshot,
    send_snapshot,
    with_room,
)
from cluster.transport.stats import TransportStats
from cluster.transport.strangers import Strangers
from raft.messages import Message, MessageType

MAX_REFUSED_LOGGED: Final = 256
MAX_PEERS: Final = 100
"""With this many peers, no unknown ones are accepted. Real clusters have only a few members."""

log = get_logger(__name__)


class TransportListener(Protocol):
    """Hears what happens on the connections to other members. Its methods are called from the event loop, but never
    during `send`, and must return quickly."""

    def receive(self, message: Message) -> None:
        """A valid message from a member has arrived."""

    def report_unreachable(self, member_id: int) -> None:
        """The connection to a member is lost, or messages were dropped."""

    def report_snapshot(self, member_id: int, ok: bool) -> None:
        """A SNAP message was sent. `ok` means that the member has the snapshot on disk."""

    def report_removed(self) -> None:
        """Another member says that this one was removed from the cluster. Called at each attempt to connect."""

    def report_unknown_peer(self, member_id: int, urls: Sequence[str]) -> None:
        """An unknown peer has called, and states these URLs. If it is a new member, call `add_peer`."""


class Transport:
    """The connections that carry Raft messages and snapshots between this member and its peers."""

    def __init__(
        self, identity: Identity, *, dialler: Dialler, snapshots: SnapshotFiles, random: random.Random
    ) -> None:
        self.identity = identity
        """How this member introduces itself."""
        self.stats = TransportStats()
        """Traffic statistics."""
        self.informs_removed = True
        """Whether a removed member is told about its removal when it connects."""
        self.data_check: DataCheck | None = None
        """Detects members that have lost data. Set it before the first `add_peer`."""
        self.snapshot_room: SnapshotRoom | None = None
        """Makes disk space available for incoming snapshots."""
        self._dialler = dialler
        self._snapshots = snapshots
        self._random = random
        self._removed: set[int] = set()
        self._registered_urls: tuple[str, ...] = ()  # this member's, in the membership
        self._peers: dict[int, Peer] = {}
        self._streams: dict[int, asyncio.Task[None]] = {}
        self._inbound: dict[int, InboundStream] = {}
        self._versions: dict[int, str] = {}
        self._sending: dict[int, asyncio.Task[None]] = {}
        self._asking: set[asyncio.Task[None]] = set()
        self._receiving: tuple[asyncio.Task[Any], ContestedBody] | None = None
        self._listener: TransportListener
        self._loop: asyncio.AbstractEventLoop | None = None
        self._refusals = LogLimit(HOUR_SECONDS, MAX_REFUSED_LOGGED)
        self._strangers = Strangers(dialler, self.ask_members)

    # Members

    def add_peer(self, member_id: int, urls: Sequence[str]) -> None:
        """Add a peer to exchange messages with, or update the URLs of a known peer.

        No connection is opened before `start`. This member's own ID is ignored.
        """
        if member_id == self.identity.member_id:
            self._registered_urls = tuple(urls)
            return
        self._removed.discard(member_id)
        if member_id in self._peers:
            self._peers[member_id].update(urls)
            return
        self._peers[member_id] = Peer(
            member_id,
            urls,
            self.identity,
            stats=self.stats,
            dialler=self._dialler,
            random=self._random,
            on_unreachable=lambda: self._soon(self._listener.report_unreachable, member_id),
            on_refused=self._refused_by_peer,
            data_check=self.data_check,
        )
        if self._loop is not None:
            self._start_stream(self._loop, member_id)

    def remove_peer(self, member_id: int) -> None:
        """Close all connections with a member, and refuse new ones."""
        self._removed.add(member_id)
        self._peers.pop(member_id, None)
        self._versions.pop(member_id, None)
        self.stats.followers.pop(member_id, None)
        for task in (self._streams.pop(member_id, None), self._sending.get(member_id)):
            if task is not None:
                task.cancel()
        inbound = self._inbound.get(member_id)
        if inbound is not None:
            inbound.close()

    def active_since(self, member_id: int) -> float | None:
        """Return the event loop time at which the connection to a member was opened, or None if there is none."""
        peer = self._peers.get(member_id)
        return peer.active_since if peer else None

    def version_of(self, member_id: int) -> str | None:
        """Return the program version that a member reported, or None if the member is not connected."""
        return self._versions.get(member_id) if member_id in self._inbound else None

    @property
    def uses_certificates(self) -> bool:
        """Whether peers must present a certificate."""
        return self._dialler.uses_certificates

    def ask_members(self, member: Member, answered: Callable[[Membership | None], None]) -> None:
        """Request a peer's member list in the background. `answered` receives the list, or None on failure."""
        if self._loop is not None:
            task = self._loop.create_task(self._ask_members(member, answered))
            self._asking.add(task)
            task.add_done_callback(self._asking.discard)

    async def _ask_members(self, member: Member, answered: Callable[[Membership | None], None]) -> None:
        try:
            membership = await ask_members(member.peer_urls, self._dialler)
        except DialError:
            answered(None)
        else:
            answered(membership)

    # Sending

    def send(self, messages: Iterable[Message]) -> None:
        """Send messages without blocking, with one write per member.

        Messages are dropped if there is no connection or the buffer is full. Raft retransmits those that matter.
        """
        if self._loop is None:
            return
        by_member: dict[int, list[Message]] = {}
        for message in messages:
            if message.type == MessageType.SNAP:
                self._begin_snapshot(self._loop, message)
            else:
                by_member.setdefault(message.to, []).append(message)
        now = self._loop.time()
        for member_id, batch in by_member.items():
            peer = self._peers.get(member_id)
            if peer is not None:  # otherwise the member was removed
                peer.outbound.send(batch, now)

    def _begin_snapshot(self, loop: asyncio.AbstractEventLoop, message: Message) -> None:
        """Sends one snapshot at a time to each member. During a transfer, further SNAP messages are ignored."""
        peer = self._peers.get(message.to)
        if peer is None or message.to in self._sending:
            return
        task = loop.create_task(send_snapshot(message, peer.urls, self.identity, self._snapshots, peer.route))
        self._sending[message.to] = task
        ended = self.stats.begin_transfer("send", message.to)
        task.add_done_callback(lambda task: self._end_snapshot(message.to, ended, task))

    def _end_snapshot(self, member_id: int, ended: Callable[[bool], object], task: asyncio.Task[None]) -> None:
        del self._sending[member_id]
        failure = "cancelled" if task.cancelled() else task.exception()
        ended(failure is None)
        fields = {"peer": f"{member_id:x}"}
        if failure is None:
            log.info("snapshot sent", extra={"fields": fields})
        else:
            log.warning("snapshot not sent", extra={"fields": {**fields, "reason": str(failure)}})
        if isinstance(failure, BaseException):
            without_frames(failure)
        self._soon(self._listener.report_snapshot, member_id, failure is None)

    # Receiving (called by handler.py)

    def check(
        self, headers: Mapping[str, str], remote: str | None, certificate: Certificate | None = None
    ) -> int | Refusal:
        """Validate an incoming connection. Returns the peer's member ID, or the reason to reject it.

        If peers must present certificates, `certificate` must be valid for the member's host.
        """
        if self._loop is None:
            return Refusal(503, "not running")
        verdict = check(headers, self.identity, self._peers, self._removed)
        if isinstance(verdict, int):
            verdict = self._admit(verdict, headers, certificate, remote or "")
        elif verdict.status == GONE and not self.informs_removed:
            verdict = Refusal(404, "sender is not a member")
        elif (verdict.status == GONE or verdict.reason == OTHER_RECEIVER) and self._is_foreign(headers):
            verdict = Refusal(CONFLICT, FOREIGN)
        if isinstance(verdict, Refusal):
            return self.refused(verdict, remote)
        self._versions[verdict] = stated_version(headers)
        return verdict

    def _is_foreign(self, headers: Mapping[str, str]) -> bool:
        theirs = from_headers(headers)
        return self.data_check is not None and theirs is not None and self.data_check.is_foreign(theirs)

    def refused(self, refusal: Refusal, remote: str | None) -> Refusal:
        """Log a rejected connection, at most once an hour per address and reason. Returns `refusal`."""
        if self._refusals.passes((remote, refusal)):
            fields = {"remote": remote, "reason": with_advice(refusal.reason)}
            log.warning("peer connection rejected", extra={"fields": fields})
        return refusal

    def _admit(
        self, member_id: int, headers: Mapping[str, str], certificate: Certificate | None, remote: str
    ) -> int | Refusal:
        """Checks the certificate against the known URLs. Those that the caller states count only if it has the
        member's proof. An unknown caller is refused, and may be accepted when it calls again."""
        known, theirs, stated = self._peers.get(member_id), from_headers(headers), stated_urls(headers)
        if known is None:
            if self.data_check is not None and theirs is not None:
                self._strangers.hear(self.data_check, Member(member_id, "", stated), theirs, certificate, remote)
            if len(self._peers) < MAX_PEERS:
                self._soon(self._listener.report_unknown_peer, member_id, stated)
            return Refusal(404, "sender is not a member")
        trusted = known.urls
        if self.data_check is None or theirs is None or not self.data_check.recognizes(member_id, theirs):
            stated = ()
        elif self.data_check.has_proof(member_id, theirs):
            trusted += stated
        if certificate and not self._dialler.identifies(certificate, trusted, remote):
            return Refusal(403, "certificate is not valid for the member's host")
        if self.data_check is not None and not self.data_check.accepts(member_id, theirs):
            return Refusal(CONFLICT, "the data directories don't belong together")
        known.has_called(remote)
        if stated:
            known.called_from(stated)
        return member_id

    def response_headers(self, caller: int) -> dict[str, str]:
        """Return the response headers for a peer that `check` has accepted."""
        return {} if self.data_check is None else as_header(self.data_check.introduce(caller))

    def accept_stream(
        self, sender: int, transport: asyncio.Transport, http_protocol: asyncio.Protocol
    ) -> InboundStream:
        """Take over a connection that `check` has accepted, and close any older one from the same member."""
        peer = self._peers[sender]
        previous = self._inbound.get(sender)
        if previous is not None:
            previous.close()
        stream = InboundStream(sender, self.identity.member_id, transport, http_protocol, self._receive)
        self._inbound[sender] = stream
        stream.closed.add_done_callback(lambda _: self._forget_inbound(stream))
        peer.wake()
        return stream

    async def receive_snapshot(self, sender: int, body: ByteReader, length: int) -> Refusal | None:
        """Receive a snapshot, and pass its message to the listener. Returns None, or the reason for a failure."""
        if self._receiving is not None:
            self._receiving[1].contest()
            return Refusal(503, "another snapshot is being received")
        task, body = asyncio.current_task(), ContestedBody(body)
        assert task is not None
        self._receiving = task, body
        ended, is_received = self.stats.begin_transfer("receive", sender), False
        try:
            receive = partial(receive_snapshot, body, length, sender, self.identity.member_id, self._snapshots)
            message = await with_room(self.snapshot_room, length, receive)
            is_received = True
        except SnapshotError as error:
            log.warning("snapshot not received", extra={"fields": {"peer": f"{sender:x}", "reason": str(error)}})
            return Refusal(400, str(error))
        finally:
            self._receiving = None
            ended(is_received)
        log.info("snapshot received", extra={"fields": {"peer": f"{sender:x}", "size_bytes": length}})
        self._listener.receive(message)
        return None

    def _receive(self, sender: int, messages: Sequence[Message], size_bytes: int) -> None:
        if self._loop is None:  # the transport is stopping
            return
        now = self._loop.time()
        follower = self.stats.follower(sender)
        follower.received_bytes += size_bytes
        appends = 0
        for message in messages:
            if message.type == MessageType.APP:
                appends += 1
            else:
                follower.received(message, now)
            self._listener.receive(message)
        if appends:
            self.stats.received.add(now, appends, size_bytes)

    def _forget_inbound(self, stream: InboundStream) -> None:
        if self._inbound.get(stream.sender) is stream:
            del self._inbound[stream.sender]
            if stream.sender in self._peers:
                self.stats.follower(stream.sender).disconnections += 1

    # Starting and stopping

    def start(self, listener: TransportListener) -> None:
        """Connect to the peers, and start accepting their connections. Until then, peers receive status 503."""
        self._listener = listener
        self._loop = asyncio.get_running_loop()
        for member_id in self._peers:
            self._start_stream(self._loop, member_id)

    async def stop(self) -> None:
        """Send the remaining data, and close all connections. Call this before the listener's cleanup."""
        self._loop = None
        tasks: list[asyncio.Task[Any]] = [*self._streams.values(), *self._sending.values(), *self._asking]
        if self._receiving is not None:
            tasks.append(self._receiving[0])
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        for inbound in list(self._inbound.values()):
            inbound.close()

    def _start_stream(self, loop: asyncio.AbstractEventLoop, member_id: int) -> None:
        peer = self._peers[member_id]
        peer.check_swap(self._registered_urls)
        self._streams[member_id] = loop.create_task(peer.run())

    def _refused_by_peer(self, status: int) -> None:
        if status == GONE:
            self._soon(self._listener.report_removed)

    def _soon(self, callback: Callable[..., object], *args: object) -> None:
        if self._loop is not None:
            self._loop.call_soon(callback, *args)
