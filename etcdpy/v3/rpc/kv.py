"""The service KV: reads, writes, transactions and compaction (etcd 3.5, etcdserver/v3_server.go).

Most requests come here, so they run on callbacks, without a task. Their responses are the results of the store, which
the transports encode.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, Final, TypeAlias

from etcdpy.cluster_service import awaited
from etcdpy.v3.checks import check
from etcdpy.v3.commands import Compact, Op, Operation, Put, Range, Txn
from etcdpy.v3.errors import EMPTY_USER, INVALID_TOKEN, OLD_AUTH_REVISION, ONLY_V2_ROOT, RequestError
from etcdpy.v3.rpc.access import Access
from etcdpy.v3.rpc.call import Call
from etcdpy.v3.rpc.large_reads import LargeReads
from etcdpy.v3.rpc.range_queue import RangeQueue
from etcdpy.v3.schema.kinds import Fields
from etcdpy.v3.service import Service
from etcdpy.v3.state_machine import check as check_permission
from etcdpy.v3.store import ranges
from etcdpy.v3.store.ranges import RangeResult
from etcdpy.v3.store.transaction import TxnResult

Done: TypeAlias = Callable[[Any], None]
"""Gets the result of the store, or a RequestError."""

PUT_BYTES: Final = 256
"""etcd adds this to the size of each key when it compares the size of the store with the quota."""

SMALL_RECORDS: Final = 100
SMALL_BYTES: Final = 2 << 20

LOGIN_ATTEMPTS: Final = 3
"""How often a request is tried again, if users or roles change while it is on its way."""


class Keys:
    def __init__(self, service: Service, access: Access, max_txn_operations: int) -> None:
        self._service = service
        self._machine = service.machine
        self._access = access
        self._max_txn_operations = max_txn_operations
        self.range_queue = RangeQueue()
        self.large_reads = LargeReads()
        self._tasks: set[asyncio.Task[None]] = set()

    def execute(self, command: Operation, serializable: bool, call: Call, done: Done) -> None:
        """Calls `done` once, now or later. Without `serializable`, a read sees everything that was acknowledged before
        the request. With it, a read sees all that was acknowledged before this member's start."""
        self._attempt(_Request(self, command, serializable, call, done))

    async def result(self, command: Operation, call: Call) -> Any:
        """The same for coroutines. Raises RequestError."""
        return await awaited(lambda done: self.execute(command, False, call, done))

    async def compact(self, request: Fields, call: Call) -> Fields:
        """With `physical`, waits until the old versions don't need any memory."""
        revision = request.get("revision", 0)
        applied = await self._access.write(Compact(revision), call)
        if request.get("physical"):
            await self._service.trimmed(revision)
        return {"header": self._service.header(applied.revision)}

    def has_small_result(self, command: Operation) -> bool:
        """Whether the result would need no slices if the command was executed now."""
        return self._result_bytes(command) <= SMALL_BYTES

    def _result_bytes(self, command: Any) -> int:
        """An estimate. It is too large for anything that is expensive to find out."""
        if isinstance(command, Txn):
            return sum([self._result_bytes(one) for one in (*command.success, *command.failure)])
        if command.count_only if command.op == Op.RANGE else not command.prev_kv:
            return 0
        end = b"" if command.op == Op.PUT else command.end
        if end and command.op == Op.RANGE and command.revision:
            return SMALL_BYTES + 1
        records = ranges.between(self._machine.store.keys, command.key, end, 0, SMALL_RECORDS + 1)
        if len(records) > SMALL_RECORDS:
            return SMALL_BYTES + 1
        return sum([PUT_BYTES + len(one.key) + len(one.value) for one in records])

    def _attempt(self, request: _Request) -> None:
        command, service = request.command, self._service
        try:
            if is_read(command):
                check(command, self._max_txn_operations)
                if request.serializable and self._access.policy.has_caught_up:
                    request.confirmed(None)
                else:
                    service.read_index(request.confirmed)
            elif (new_bytes := _new_bytes(command)) and not service.quota.has_space(new_bytes):
                self._refuse_without_space(request)
            else:
                assert not isinstance(command, Range)
                check(command, self._max_txn_operations)
                self._access.propose(command, request.call, request.finish)
        except RequestError as refusal:
            request.finish(refusal)

    def _refuse_without_space(self, request: _Request) -> None:
        """An alarm stops all writes, so only a client that is admitted may cause it."""
        if self._access.caller(request.call) is None and self._machine.auth.enabled:
            raise RequestError(EMPTY_USER)
        self._service.refuse_without_space(request.done)

    def read_now(self, read: Operation, call: Call) -> Any:
        machine = self._machine
        try:
            caller = self._access.caller(call)
            if machine.auth.enabled:
                check_permission(machine, read, caller)
            if isinstance(read, Range):
                return machine.store.begin_range(read)
            assert isinstance(read, Txn)
            return machine.store.begin_read_txn(read)
        except RequestError as refusal:
            return refusal

    def attempt_later(self, request: _Request) -> None:
        task = asyncio.get_running_loop().create_task(self._attempt_again(request))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _attempt_again(self, request: _Request) -> None:
        """This member may have been behind, and not have known the login yet. Or it is v2's root, whose password must
        be verified first. A read has just waited for all earlier changes, and now waits for nothing else."""
        is_reading = is_read(request.command)
        try:
            if not is_reading:
                await self._service.confirm()
            request.call = await self._access.verified(request.call)
            self._access.caller(request.call)
        except RequestError as refusal:
            request.done(refusal)
            return
        if is_reading:
            request.confirmed(None)
        else:
            self._attempt(request)


class _Request:
    __slots__ = ("attempts", "call", "command", "done", "keys", "serializable")

    def __init__(self, keys: Keys, command: Operation, serializable: bool, call: Call, done: Done) -> None:
        self.keys = keys
        self.command = command
        self.serializable = serializable
        self.call = call
        self.done = done
        self.attempts = 0

    def confirmed(self, failure: RequestError | None) -> None:
        if failure is not None:
            self.finish(failure)
        elif isinstance(self.command, Range) and self.command.end:
            self.keys.range_queue.add(self.read)
        else:
            self.read()

    def read(self) -> None:
        self.finish(self.keys.read_now(self.command, self.call))

    def finish(self, result: Any) -> None:
        if isinstance(result, RequestError) and self.attempts < LOGIN_ATTEMPTS and self._may_pass_later(result):
            self.attempts += 1
            self.keys.attempt_later(self)
        elif isinstance(result, (RangeResult, TxnResult)) and result.rest is not None:
            self.keys.large_reads.complete(result, self.done)
        else:
            self.done(result)

    def _may_pass_later(self, refusal: RequestError) -> bool:
        """None of these refusals has changed anything."""
        if refusal.kind == EMPTY_USER:
            return self.call.token is not None or (self.call.common_name is not None and not self.call.is_gateway)
        return refusal.kind in (ONLY_V2_ROOT, INVALID_TOKEN, OLD_AUTH_REVISION)


def is_read(command: Operation) -> bool:
    """As in etcd, a nested transaction counts as a write."""
    if not isinstance(command, Txn):
        return isinstance(command, Range)
    return all(isinstance(one, Range) for one in command.success) and all(
        isinstance(one, Range) for one in command.failure
    )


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
