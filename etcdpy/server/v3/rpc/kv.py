"""The service KV: reads, writes, transactions and compaction (etcd 3.5, etcdserver/v3_server.go).

Most requests come here, so they run on callbacks, without a task. Their responses are the results of the store, which
the transports encode. A request with a large result reserves memory first. Until then it has chosen no revision, so it
holds nothing of the store.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from functools import partial
from time import perf_counter
from typing import Any, Final, TypeAlias

from cluster.errors import without_frames
from etcdpy.base.protocol.freshness import LINEARIZABLE
from etcdpy.base.protocol.kinds import Fields
from etcdpy.server.cluster_service import awaited
from etcdpy.server.histogram import RANGE_BUCKETS, Histogram
from etcdpy.server.process.memory import UNCOUNTED_BYTES
from etcdpy.server.process.scheduler import LARGE, SMALL, Job, Share
from etcdpy.server.v3.checks import check
from etcdpy.server.v3.commands import Compact, DeleteRange, Operation, Put, Range, Txn
from etcdpy.server.v3.errors import CANCELED, EMPTY_USER, INVALID_TOKEN, OLD_AUTH_REVISION, ONLY_V2_ROOT, RequestError
from etcdpy.server.v3.rpc.access import Access
from etcdpy.server.v3.rpc.call import Call
from etcdpy.server.v3.rpc.streams import INTERNAL_ERROR
from etcdpy.server.v3.service import Service, as_request_error
from etcdpy.server.v3.state_machine import check as check_permission
from etcdpy.server.v3.store import ranges
from etcdpy.server.v3.store.ranges import RangeResult
from etcdpy.server.v3.store.transaction import PutResult, TxnResult

Done: TypeAlias = Callable[[Any], None]
"""Gets the result of the store, or a RequestError."""

PUT_BYTES: Final = 256
"""etcd adds this to the size of each key when it compares the size of the store with the quota."""

REFERENCE_BYTES: Final = 16
ENCODED_BYTES: Final = 400
ENCODED_AT_ONCE: Final = 250
"""A result needs references to all its records, and more for those that are being encoded."""
SMALL_RECORDS: Final = 100

LOGIN_ATTEMPTS: Final = 3
"""How often a request is tried again, if users or roles change while it is on its way."""


class Keys:
    def __init__(self, service: Service, access: Access, max_txn_operations: int) -> None:
        self._service = service
        self._machine = service.machine
        self._access = access
        self._max_txn_operations = max_txn_operations
        self._tasks: set[asyncio.Task[None]] = set()
        self.ranges = Histogram(RANGE_BUCKETS)  # the latency of a Range without its ReadIndex
        self.failed_ranges = Histogram(RANGE_BUCKETS)

    def execute(self, command: Operation, serializable: bool, call: Call, done: Done) -> None:
        """Calls `done` once, now or later. Without `serializable`, a read sees everything that was acknowledged before
        the request. With it, a read sees all that was acknowledged before this member's start."""
        self.attempt(KeyRequest(self, command, serializable, call, done))

    async def result(self, command: Operation, call: Call) -> Any:
        """The same for coroutines, which may also clean up after their call has ended. Raises RequestError."""
        with call.work.part() as work:
            return await awaited(partial(self.execute, command, False, call.with_work(work)))

    async def compact(self, request: Fields, call: Call) -> Fields:
        """With `physical`, waits until the old versions don't need any memory."""
        revision = request.get("revision", 0)
        applied = await self._access.write(Compact(revision), call)
        if request.get("physical"):
            await self._service.trimmed(revision)
        return {"header": self._service.header(applied.revision)}

    def count_records(self, command: Operation) -> int:
        """How many records of ranges its result may have, if it was executed now."""
        keys = self._machine.store.keys
        if isinstance(command, Txn):
            count = 0
            for operation in (*command.success, *command.failure):
                count += self.count_records(operation)
            return count
        if isinstance(command, Put) or not command.end:
            return 0
        if isinstance(command, DeleteRange):
            return keys.living.count(command.key, command.end) if command.prev_kv else 0
        if command.count_only or (command.limit <= SMALL_RECORDS and ranges.stops_early(command)):
            return 0 if command.count_only else command.limit
        count = keys.living.count(command.key, command.end)
        count += keys.deleted.count(command.key, command.end) if command.revision > 0 else 0
        return min(count, command.limit) if ranges.stops_early(command) else count

    def attempt(self, request: KeyRequest) -> None:
        command, service = request.command, self._service
        try:
            if request.reads:
                check(command, self._max_txn_operations)
                if request.serializable and self._access.policy.has_caught_up:
                    request.confirmed(None)
                else:
                    request.call.work.cancel_at_end(service.cluster.node.read_index(request.confirmed))
            elif (new_bytes := _new_bytes(command)) and not service.quota.has_space(new_bytes):
                self._refuse_without_space(request)
            else:
                check(command, self._max_txn_operations)
                request.step()
        except RequestError as refusal:
            request.finish(without_frames(refusal))

    def _refuse_without_space(self, request: KeyRequest) -> None:
        """An alarm stops all writes, so only a client that is admitted may cause it."""
        if self._access.caller(request.call) is None and self._machine.auth.enabled:
            raise RequestError(EMPTY_USER)
        self._service.refuse_without_space(request.end)

    def propose(self, request: KeyRequest) -> None:
        command = request.command
        assert not isinstance(command, Range)
        finish = self._pin_until_result(request) if isinstance(command, Txn) else request.finish
        try:
            self._access.propose(command, request.call, finish)
        except RequestError as refusal:
            finish(without_frames(refusal))

    def _pin_until_result(self, request: KeyRequest) -> Done:
        """A transaction's ranges are read after its whole log entry is applied, and that may have a compaction."""
        store = self._machine.store
        oldest = request.oldest = store.keys.compacted
        store.pin(oldest)

        def finish(result: Any) -> None:
            request.finish(result)
            store.unpin(oldest)

        return finish

    def complete(self, request: KeyRequest, result: RangeResult | TxnResult, steps: Iterator[None]) -> None:
        """No revision that it reads is older than the last compaction before it began."""

        def done(failure: Exception | None) -> None:
            result.rest = None
            request.respond(result if failure is None else as_request_error(failure))

        if request.reads and request.kind == LARGE:
            steps = _while_wanted(steps, request.share)
        oldest = self._machine.store.keys.compacted if request.reads else request.oldest
        self._service.read_in_steps(request.call.work, oldest, steps, done, request.kind)

    def read_now(self, read: Operation, call: Call) -> Any:
        machine = self._machine
        try:
            caller = self._access.caller(call)
            if machine.auth.enabled:
                check_permission(machine, read, caller)
                if caller is not None and caller.auth_revision > machine.auth.revision:  # etcd refuses only reads
                    raise RequestError(OLD_AUTH_REVISION)
            if isinstance(read, Range):
                return machine.store.begin_range(read)
            assert isinstance(read, Txn)
            return machine.store.begin_read_txn(read)
        except RequestError as refusal:
            return without_frames(refusal)

    def attempt_later(self, request: KeyRequest) -> None:
        task = asyncio.get_running_loop().create_task(self._verify(request))
        self._tasks.add(task)
        task.add_done_callback(partial(self._attempt_again, request))
        request.call.work.cancel_at_end(task)

    async def _verify(self, request: KeyRequest) -> None:
        """This member may have been behind, and not have known the login yet. Or it is v2's root, whose password must
        be verified first. A read has just waited for all earlier changes, and now waits for nothing else."""
        if not request.reads:
            await self._access.catch_up(LINEARIZABLE, request.call)
        request.call = await self._access.verified(request.call)
        self._access.caller(request.call)

    def _attempt_again(self, request: KeyRequest, verified: asyncio.Task[None]) -> None:
        self._tasks.discard(verified)
        failure = RequestError(CANCELED) if verified.cancelled() else verified.exception()
        if isinstance(failure, Exception):
            request.end(as_request_error(without_frames(failure)))
        elif request.reads:
            request.confirmed(None)
        else:
            self.attempt(request)


class KeyRequest(Job):
    """Its first step reserves memory, if it needs any. Its last one begins the read, or proposes the write."""

    def __init__(self, keys: Keys, command: Operation, serializable: bool, call: Call, done: Done) -> None:
        super().__init__(call.work.share, SMALL)
        self.reads = is_read(command)
        self.has_memory = isinstance(command, Put) or (isinstance(command, Range) and not command.end)
        self.keys = keys
        self.command = command
        self.serializable = serializable
        self.call = call
        self._done = done
        self.attempts = 0
        self.read_at = 0.0
        self.oldest = 0  # the revision that a proposed transaction has pinned

    def confirmed(self, failure: Exception | None) -> None:
        if failure is None:
            self.run()
        else:
            self.finish(failure)

    def step(self) -> bool:
        work = self.call.work
        if work.has_ended:
            self.end(RequestError(CANCELED))
        elif not self.has_memory and (size := self._size_result()) > UNCOUNTED_BYTES:
            if work.reserve(work.share.memory.for_response(size), size, self.run):
                self.run()
        elif self.reads:
            self.read_at = perf_counter()
            self.finish(self.keys.read_now(self.command, self.call))
        else:
            self.keys.propose(self)
        return False

    def fail(self) -> None:
        if not self.call.work.has_ended:
            self.end(RequestError(INTERNAL_ERROR))

    def _size_result(self) -> int:
        count = self.keys.count_records(self.command)
        self.has_memory, self.kind = True, SMALL if count <= SMALL_RECORDS else LARGE
        return result_bytes(count)

    def finish(self, result: Any) -> None:
        if isinstance(result, PutResult):
            self.end(result)
        elif isinstance(result, Exception):
            self._refused(as_request_error(result))
        elif isinstance(result, (RangeResult, TxnResult)) and result.rest is not None:
            self.keys.complete(self, result, result.rest)
        else:
            self.respond(result)

    def respond(self, result: Any) -> None:
        if self.read_at and isinstance(self.command, Range):
            latencies = self.keys.ranges if isinstance(result, RangeResult) else self.keys.failed_ranges
            latencies.observe(perf_counter() - self.read_at)
        self.end(result)

    def end(self, result: Any) -> None:
        self._done(result)

    def _refused(self, refusal: RequestError) -> None:
        if self.attempts < LOGIN_ATTEMPTS and self._may_pass_later(refusal):
            self.attempts += 1
            self.keys.attempt_later(self)
        else:
            self.respond(refusal)

    def _may_pass_later(self, refusal: RequestError) -> bool:
        """None of these refusals has changed anything."""
        if refusal.kind == EMPTY_USER:
            return self.call.token is not None or (self.call.common_name is not None and not self.call.is_gateway)
        return refusal.kind in (ONLY_V2_ROOT, INVALID_TOKEN, OLD_AUTH_REVISION)


def result_bytes(records: int) -> int:
    return REFERENCE_BYTES * records + ENCODED_BYTES * min(records, ENCODED_AT_ONCE)


def _while_wanted(steps: Iterator[None], share: Share) -> Iterator[None]:
    """A client of HTTP/1.1 gives up a read by closing its connection. In etcd, too, that cancels it."""
    while not share.seems_gone:
        if next(steps, True):
            return
        yield None
    raise RequestError(CANCELED)


def is_read(command: Operation) -> bool:
    """As in etcd, a nested transaction counts as a write."""
    if not isinstance(command, Txn):
        return isinstance(command, Range)
    for operation in (*command.success, *command.failure):  # noqa: SIM110 - a loop is faster than a generator
        if not isinstance(operation, Range):
            return False
    return True


def _new_bytes(command: Operation) -> int:
    """What it may add to the store (etcd 3.5, etcdserver/quota.go). A full store admits a command that adds nothing."""
    if isinstance(command, Put):
        return PUT_BYTES + len(command.key) + len(command.value)
    if not isinstance(command, Txn):
        return 0
    on_success = on_failure = 0
    for operation in command.success:
        on_success += _new_bytes(operation)
    for operation in command.failure:
        on_failure += _new_bytes(operation)
    return max(on_success, on_failure)
