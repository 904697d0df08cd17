"""`POST /snapshot`: sends the whole state to a client, as the content of a snapshot file. With
`?format=etcd`, it has etcd's format.

The method is POST because browsers always send `Origin` with it, and the request can be refused (decision 4).
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable

from cluster.codec import pack_value
from cluster.errors import ClusterError
from cluster.storage.snapshot_format import encoded
from etcdpy.cluster_service import ClusterService
from etcdpy.etcd_snapshot import writing
from etcdpy.http.request import Request
from etcdpy.http.responses import Headers, Response, http_error
from etcdpy.http.stream import Client
from etcdpy.http.wire import Framing, chunk, last_chunk
from etcdpy.member.snapshot_stream import Encode, SnapshotSender
from etcdpy.member.state_machine import StateMachine
from etcdpy.v2.api.gate import Gate
from raft.messages import ConfState, Snapshot


class SnapshotDownload:
    def __init__(self, cluster: ClusterService, machine: StateMachine, gate: Gate, sender: SnapshotSender) -> None:
        self._gate = gate
        self._cluster = cluster
        self._machine = machine
        self._sender = sender

    async def handle(self, request: Request) -> Response | SnapshotStream:
        """The snapshot has all changes that were acknowledged before the request."""
        encode = {"": self._encode, "format=etcdpy": self._encode, "format=etcd": self.for_etcd}.get(request.query)
        if encode is None:
            return http_error(400, f"invalid query {request.query!r}: expected format=etcdpy or format=etcd")
        credentials = request.credentials

        async def refusal() -> Response | None:
            try:
                return await self._gate.refusal_of_all_data(credentials)
            except ClusterError as failure:
                return http_error(503, str(failure))

        async def is_allowed() -> bool:
            return await refusal() is None

        return await refusal() or SnapshotStream(self._sender, encode, is_allowed, request.address)

    def for_etcd(self) -> Iterable[bytes]:
        """The same state in etcd's format."""
        return writing.encoded(self._machine.v2, self._machine.v3, self._cluster.node.now_ns())

    def _encode(self) -> Iterable[bytes]:
        """The content of a snapshot file with the present state."""
        node = self._cluster.node
        learners = tuple(member.id for member in node.membership.members if member.is_learner)
        snapshot = Snapshot(node.status.applied_index, node.term, ConfState(node.membership.voters, learners))
        return encoded(snapshot, pack_value([node.membership.pack(), node.now_ns()]), self._machine.dump())


class SnapshotStream:
    headers: Headers = "Content-Type: application/octet-stream\r\n"

    def __init__(
        self, sender: SnapshotSender, encode: Encode, is_allowed: Callable[[], Awaitable[bool]], address: str
    ) -> None:
        self._sender = sender
        self._encode = encode
        self._is_allowed = is_allowed
        self._address = address

    async def send(self, client: Client, framing: Framing) -> bool:
        async def deliver(piece: bytes) -> None:
            client.write(chunk(piece, framing))
            await client.drained()

        is_complete = await self._sender.send(self._encode, deliver, self._is_allowed, self._address)
        if is_complete:
            client.write(last_chunk(framing))
        return is_complete
