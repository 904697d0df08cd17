"""Gives the whole state to a client: for `POST /snapshot`, and in etcd's format for `?format=etcd` and v3's Snapshot.

The method is POST because browsers always send `Origin` with it, and the request can be refused (decision 4).
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from typing import Final

from cluster.codec import pack_value
from cluster.errors import ClusterError
from cluster.members.cluster_version import Version, with_history
from cluster.storage.snapshot_format import encoded
from etcdpy.base.protocol.freshness import RECOVERY
from etcdpy.server.cluster_service import ClusterService
from etcdpy.server.etcd_files.snapshot import writing
from etcdpy.server.http.request import Request
from etcdpy.server.http.responses import Headers, Response, http_error
from etcdpy.server.http.stream import Client
from etcdpy.server.http.wire import Framing, chunk, last_chunk
from etcdpy.server.login.credentials import Credentials
from etcdpy.server.login.passwords import Busy
from etcdpy.server.login.policy import ALL_DATA, Api, Policy
from etcdpy.server.member.snapshot_stream import Deliver, Encode, SnapshotSender
from etcdpy.server.member.state_machine import FrozenState, StateMachine
from etcdpy.server.process.work import Work
from etcdpy.server.v2.api.gate import Gate
from etcdpy.server.v3.errors import PERMISSION_DENIED, TOO_MANY_LOGINS, ErrorKind, RequestError
from raft.messages import ConfState, Snapshot

STALE: Final = "X-Etcdpy-Stale: true\r\n"

NEEDS_BOTH_ROOTS: Final = ErrorKind(
    PERMISSION_DENIED,
    "etcdserver: the snapshot has the data of the v2 API, which has authentication, too:"
    " use `etcdpyctl snapshot save --format etcd` as root of both APIs",
)


class SnapshotDownload:
    def __init__(
        self, cluster: ClusterService, machine: StateMachine, policy: Policy, gate: Gate, history: Callable[[], int]
    ) -> None:
        self._history = history
        self._policy = policy
        self._gate = gate
        self._cluster = cluster
        self._machine = machine
        self.sender = SnapshotSender(machine)

    async def handle(self, request: Request) -> Response | SnapshotStream:
        """The snapshot has all changes that were acknowledged before the request. Without a majority, it has this
        member's state, and the response has the header `STALE`."""
        encode = {"": self._encode, "format=etcdpy": self._encode, "format=etcd": self._encode_for_etcd}.get(
            request.query
        )
        if encode is None:
            return http_error(400, f"invalid query {request.query!r}: expected format=etcdpy or format=etcd")
        try:
            is_current = await self._policy.catch_up(RECOVERY, request.work.share)
        except ClusterError as failure:
            return http_error(503, failure.text)

        async def is_allowed() -> bool:
            with suppress(Busy):
                return await self._gate.refusal_of_all_data(request.credentials) is None
            return False

        refusal = await self._gate.refusal_of_all_data(request.credentials)
        return refusal or SnapshotStream(self.sender, encode, is_allowed, request.work, is_current=is_current)

    async def for_v3(
        self, deliver: Deliver, is_root_of_v3: Callable[[], Awaitable[bool]], credentials: Credentials, work: Work
    ) -> bool:
        """A `SnapshotSource`. The file has the keys and users of v2, too, and a token of v3 gives no right to them."""

        async def is_allowed() -> bool:
            try:
                root_of_v2 = await self._policy.root_of(Api.V2, credentials)
            except Busy:
                raise RequestError(TOO_MANY_LOGINS) from None
            if not await is_root_of_v3():
                return False
            if not root_of_v2 and Api.V2 in self._policy.guards(ALL_DATA):
                raise RequestError(NEEDS_BOTH_ROOTS)
            return True

        return await self.sender.send(self._encode_for_etcd, deliver, is_allowed, work)

    def _encode_for_etcd(self, state: FrozenState) -> Iterator[bytes]:
        """The same state in etcd's format."""
        return writing.encoded_from(state.dump_v2, state.keys, self._machine.v3, self._cluster.node.now_ns())

    def _encode(self, state: FrozenState) -> Iterator[bytes]:
        """The content of a snapshot file with the present state."""
        node = self._cluster.node
        learners = tuple(member.id for member in node.membership.members if member.is_learner)
        snapshot = Snapshot(node.status.applied_index, node.term, ConfState(node.membership.voters, learners))
        version = with_history(Version.parse(node.cluster_version), self._history())
        return encoded(snapshot, pack_value([node.membership.pack(), node.now_ns(), version]), state.dump())


class SnapshotStream:
    def __init__(
        self,
        sender: SnapshotSender,
        encode: Encode,
        is_allowed: Callable[[], Awaitable[bool]],
        work: Work,
        *,
        is_current: bool,
    ) -> None:
        self.headers: Headers = "Content-Type: application/octet-stream\r\n" + ("" if is_current else STALE)
        self._sender = sender
        self._encode = encode
        self._is_allowed = is_allowed
        self._work = work

    async def send(self, client: Client, framing: Framing) -> bool:
        async def deliver(piece: bytes) -> None:
            client.write(chunk(piece, framing))
            await client.drained()

        if not await self._sender.send(self._encode, deliver, self._is_allowed, self._work):
            raise ConnectionAbortedError("the snapshot is incomplete")
        client.write(last_chunk(framing))
        return True
