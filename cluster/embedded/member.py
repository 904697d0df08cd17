"""A running member, with coroutines instead of the node's callbacks."""

from __future__ import annotations

import asyncio
import logging
import reprlib
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Generic, TypeVar

from cluster.codec import pack_commands, pack_value, unpack_value
from cluster.command_queue import Asked, Done
from cluster.embedded.machine import Replicable
from cluster.embedded.peer_port import PeerPort, valid_urls
from cluster.errors import RequestTimeout, Stopped
from cluster.members.membership import Member, MemberExists, MemberNotFound, MembershipError, compute_member_id
from cluster.reads import Reading
from cluster.replica import Replica
from raft.messages import ConfChangeType

log = logging.getLogger(__name__)

Machine = TypeVar("Machine", bound=Replicable)


class LocalMember(Generic[Machine]):
    """`open_member` creates it. Use it only in that event loop.

    Requests raise `ClusterError`. Once an error such as `ApplyFailed` has stopped the member, they raise that error."""

    def __init__(self, machine: Machine, replica: Replica, port: PeerPort) -> None:
        self._machine = machine
        self._replica = replica
        self._node = replica.node
        self._port = port
        self._has_reported_end = False
        replica.start()
        self._running = asyncio.create_task(self._run())

    @property
    def is_leader(self) -> bool:
        """Only a hint: another member may have been elected meanwhile."""
        return self._node.is_leader and not self._node.stopping

    @property
    def peers(self) -> dict[str, tuple[str, ...]]:
        """The URLs of all members by name, as far as this one has applied the log."""
        return {member.name: member.peer_urls for member in self._node.membership.members}

    async def propose(self, command: Any) -> Any:
        """Replicates a msgpack value, and returns its result from `apply`. A result that is an exception is raised.
        After `RequestTimeout`, `Stopped` or a cancellation, the command may still be applied."""
        try:
            unpack_value(pack_commands(0, [pack_value(command)]))  # an unreadable entry would stop all members
        except (TypeError, ValueError, OverflowError) as error:
            raise TypeError(f"command {reprlib.repr(command)} is no msgpack value: {error}") from None
        return await self._request(partial(self._node.propose, command))

    async def read(self) -> Machine:
        """A linearizable read: returns the state machine when it has all commands that were committed before."""
        await self._request(self._node.read_index)
        return self._machine

    async def ready(self) -> None:
        """Waits without a timeout until this member has a quorum, and has caught up."""
        while True:
            with suppress(RequestTimeout):
                await self.read()
                return

    async def add_member(self, name: str, url: str | Sequence[str]) -> None:
        """Afterwards, open the new member with `join=True`. It votes once it has caught up. Raises MembershipError."""
        urls = valid_urls(name, url, has_tls=self._port.tls is not None)
        await self.read()
        if name in self.peers:
            raise MemberExists(f"a member named {name!r} exists")
        member = Member(compute_member_id(urls, "", time.time_ns()), name, urls)
        await self._change(ConfChangeType.ADD_LEARNER, member)

    async def remove_member(self, name: str) -> None:
        """That member stops. Raises MembershipError."""
        await self.read()
        member = next((one for one in self._node.membership.members if one.name == name), None)
        if member is None:
            raise MemberNotFound(f"no member is named {name!r}")
        if self._node.membership.voters == (member.id,):
            raise MembershipError(f"{name!r} is the last voting member")
        try:
            await self._change(ConfChangeType.REMOVE, member)
        except Stopped:
            if not (member.id == self._replica.id and self._replica.removed):
                raise

    async def wait(self) -> None:
        """Returns when the member was removed or closed. Raises the error that has stopped it."""
        await asyncio.wait([self._running])
        self._has_reported_end = True
        if failure := self._running.result():
            raise failure.with_traceback(None)

    async def close(self) -> None:
        """Hands the leadership over, and stops. Raises the member's error if no other call has. A cancellation waits,
        because the data directory must stay locked as long as its files are written."""
        self._replica.ended.set()
        try:
            if not self._has_reported_end:
                await self.wait()
        except asyncio.CancelledError:
            await asyncio.wait([self._running])
            raise

    async def _change(self, kind: ConfChangeType, member: Member) -> None:
        """The leader drops a forwarded change during another one, such as the promotion of a new member."""
        change = partial(self._node.change_membership, kind, member)
        try:
            await self._request(change)
        except RequestTimeout:
            await self.read()
            is_member = self._node.membership.get(member.id) is not None
            if is_member == (kind == ConfChangeType.REMOVE):
                await self._request(change)

    async def _request(self, start: Callable[[Done], Asked | Reading | None]) -> Any:
        future = asyncio.get_running_loop().create_future()
        pending = start(lambda result: None if future.done() else future.set_result(result))
        try:
            result = await future
        except asyncio.CancelledError:
            if pending is not None:
                pending.cancel()
            raise
        if isinstance(result, Stopped) and self._node.stopping:
            await self.wait()
        if isinstance(result, Exception):
            raise result
        return result

    async def _run(self) -> Exception | None:
        try:
            await self._port.listen()
            await self._replica.wait()
        except Exception as failure:
            log.error("member stopped: %s", failure)
            return failure
        finally:
            await self._port.stop_listening()
            try:
                await self._replica.stop()
            finally:
                await self._port.close()
        return None
