"""Serves `etcdpyctl snapshot follow`: `POST /snapshot/base` and `POST /snapshot/log?after=CURSOR`.

The client polls. Each request makes a ReadIndex, and is authorized like `POST /snapshot`. So a response proves that the
client has all earlier commits, and revoked rights end with the next request. A member remembers only where its clients
were in the last seconds, so that a checkpoint doesn't drop the entries that they ask for next.

Each verdict on a cursor has the id of the history in a header, which clients of earlier releases ignore.
"""

from __future__ import annotations

import asyncio
import re
import time
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

from cluster.codec import pack_value
from cluster.committed_log import CommittedLog, Cursor, OtherHistory
from cluster.errors import ClusterError, text_for_clients
from cluster.storage.snapshot_format import encoded
from etcdpy.base.protocol.freshness import LINEARIZABLE
from etcdpy.base.protocol.history import HISTORY_HEADER
from etcdpy.server.cluster_service import Node
from etcdpy.server.http.app import Route
from etcdpy.server.http.request import Request
from etcdpy.server.http.responses import Response, http_error
from etcdpy.server.login.passwords import Busy
from etcdpy.server.login.policy import Policy
from etcdpy.server.member.corruption_check import is_named
from etcdpy.server.member.log_secrets import entry_without_secret
from etcdpy.server.member.snapshot_download import SnapshotStream
from etcdpy.server.member.snapshot_stream import SnapshotSender
from etcdpy.server.member.state_machine import FrozenState, StateMachine
from etcdpy.server.v2.api.gate import Gate
from raft.errors import Compacted, Unavailable
from raft.messages import ConfState, Snapshot

BASE_PATH: Final = "/snapshot/base"
LOG_PATH: Final = "/snapshot/log"
OTHER_HISTORY: Final = 409
COMPACTED: Final = 410
BATCH_ENTRIES: Final = 2000
BATCH_BYTES: Final = 1 << 20
DRAIN_SECONDS: Final = 1.0
READER_SECONDS: Final = 5.0
"""A client that has not polled for so long doesn't keep up, and no entries are kept for it."""
REMEMBERED_POLLS: Final = 256

_QUERY: Final = re.compile("after=" + "-".join(["([0-9]{1,20})"] * len(Cursor._fields)))


class Head(NamedTuple):
    """The member's present: its v3 revision (0 in the middle of an entry), its applied entry, and both clocks."""

    revision: int
    raft_index: int
    term: int
    cluster_ns: int
    wall_ns: int


class LogFeed:
    def __init__(
        self, log: CommittedLog, node: Node, machine: StateMachine, policy: Policy, gate: Gate, sender: SnapshotSender
    ) -> None:
        self._log = log
        self._node = node
        self._machine = machine
        self._policy = policy
        self._gate = gate
        self._sender = sender
        self._sent = asyncio.Event()
        self._sent_index = 0
        self._sent_at = float("-inf")
        self._polls: deque[tuple[float, Cursor]] = deque(maxlen=REMEMBERED_POLLS)
        log.keep_entries_for(self._readers)
        self.routes = {
            path: Route(("POST",), partial(self._handle, path), is_secret=True) for path in (BASE_PATH, LOG_PATH)
        }

    async def drain(self, at_most: float) -> None:
        """Lets a client that has just polled fetch the last entries. The checkpoint of a clean stop drops them."""
        deadline = min(self._sent_at + DRAIN_SECONDS, time.monotonic() + at_most)
        last = self._log.applier.applied_index
        while self._sent_index < last and (seconds := deadline - time.monotonic()) > 0:
            self._sent.clear()
            with suppress(TimeoutError):
                await asyncio.wait_for(self._sent.wait(), seconds)

    def _readers(self) -> list[Cursor]:
        oldest = time.monotonic() - READER_SECONDS
        return [cursor for at, cursor in self._polls if at >= oldest]

    async def _handle(self, path: str, request: Request) -> Response | SnapshotStream:
        """With a cursor, a base is sent only if it belongs to the same history."""
        request.work.keeps_connection = True  # for `drain`
        request.work.make_endless()  # it waits for a quorum, which must not delay a stop
        match = _QUERY.fullmatch(request.query)
        if match is None and (request.query or path == LOG_PATH):
            return http_error(400, f"invalid query {request.query!r}: expected after=CLUSTER-INDEX-TERM-TIME")
        try:
            await self._policy.catch_up(LINEARIZABLE, request.work.share)
            if refusal := await self._gate.refusal_of_all_data(request.credentials):
                return refusal
            if match is not None:
                cursor = Cursor(*map(int, match.groups()))
                self._log.verify(cursor)
                if path == LOG_PATH:
                    self._polls.append((time.monotonic(), cursor))
                    return self._entries_after(cursor.raft_index)
        except (ClusterError, Unavailable) as failure:
            return http_error(503, text_for_clients(failure))
        except OtherHistory:
            return self._verdict(OTHER_HISTORY, b"the cluster has another history than the backup")
        except Compacted:
            return self._verdict(COMPACTED, b"the member no longer has the next entries")
        if not self._log.applier.stamp_ns:
            return http_error(503, "the cluster has no first entry yet")
        if is_named(self._node.status.member_id, self._machine.v3.corrupt_members()):
            return http_error(503, "the alarm CORRUPT says that this member's data may differ from the cluster's")
        may_freeze = partial(self._may_freeze, request)
        return SnapshotStream(self._sender, self._encode, may_freeze, request.work, is_current=True)

    def _entries_after(self, index: int) -> Response:
        entries = self._log.after(index, BATCH_ENTRIES, BATCH_BYTES)
        rows = [(entry.term, entry.type, entry.data) for entry in map(entry_without_secret, entries)]
        body = pack_value([self._log.cursor_at(index + len(rows)), self._head(), rows])
        self._sent_index, self._sent_at = index + len(rows), time.monotonic()
        self._sent.set()
        return self._verdict(200, body, "application/msgpack")

    def _verdict(self, status: int, body: bytes, kind: str = "text/plain; charset=utf-8") -> Response:
        return Response(status, f"Content-Type: {kind}\r\n{HISTORY_HEADER}: {self._log.applier.history:x}\r\n", body)

    def _head(self) -> Head:
        applier, revision = self._log.applier, self._machine.v3.store.revision
        known = 0 if applier.is_within_entry else revision
        return Head(known, applier.applied_index, applier.applied_term, self._node.now_ns(), time.time_ns())

    async def _may_freeze(self, request: Request) -> bool:
        """Returns between two entries, because a replay would apply a part of one twice."""
        with suppress(Busy):
            while await self._gate.refusal_of_all_data(request.credentials) is None:
                if not self._log.applier.is_within_entry:
                    return True
                await asyncio.sleep(0)
        return False

    def _encode(self, state: FrozenState) -> Iterator[bytes]:
        """A snapshot file. Its header has the applier's three fields, the cursor, the head, this member's id, and the
        ids in the alarms CORRUPT."""
        node, head = self._node, self._head()
        try:
            cursor = self._log.cursor_at(head.raft_index)
        except (Compacted, Unavailable) as error:
            raise ConnectionAbortedError(str(error)) from None
        self._polls.append((time.monotonic(), cursor))
        of_applier = node.membership.pack(), self._log.applier.stamp_ns, self._log.applier.version.pack()
        header = pack_value([*of_applier, cursor, head, node.status.member_id, self._machine.v3.corrupt_members()])
        return encoded(Snapshot(head.raft_index, head.term, ConfState(node.membership.voters)), header, state.dump())
