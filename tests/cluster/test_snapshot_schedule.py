"""When snapshots are created, and that a failed one does no harm."""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from typing import Any, cast
from unittest.mock import Mock

import pytest

from cluster.applier import Applier
from cluster.forked import ChildFailed
from cluster.runtime import real_runtime
from cluster.snapshot_schedule import MAX_LOG_BYTES, RETRY_SECONDS, USUAL_COUNT, SnapshotSchedule, head_start
from cluster.state_machine import StateMachine
from cluster.storage.snapshot_files import Snapshotter
from raft.messages import ConfState, Snapshot


class State:
    """Stands for the applier, the state machine, the storage and the snapshot files."""

    def __init__(self) -> None:
        self.applied_index, self.applied_term, self.applied_commands = 7, 2, 0
        self.is_within_entry = False
        self.applied_bytes = self.applied_entries = self.cheaper_log_bytes = self.size = 0
        self.created: list[Snapshot] = []
        self.discarded: list[int] = []

    def header(self) -> bytes:
        return b""

    def dump(self) -> Iterator[bytes]:
        return iter(())

    def dump_bytes(self) -> int:
        return self.size

    async def nothing(self, *arguments) -> None:
        pass

    mark = make_way = nothing
    drop = look_soon = keep = Mock()

    def adopt(self, snapshot: Snapshot) -> None:
        self.created.append(snapshot)

    def discard(self, pid: int) -> None:
        self.discarded.append(pid)


class Children:
    """Stands for `run_in_child`. The test decides whether it fails before or after the fork."""

    def __init__(self) -> None:
        self.asked = 0
        self.no_fork: OSError | None = None
        self.failure: ChildFailed | None = None
        self.task: asyncio.Task[None] | None = None
        self.may_end = asyncio.Event()
        self.may_end.set()

    def spawn(self, waiting: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        self.task = asyncio.get_running_loop().create_task(waiting)
        return self.task

    async def end(self) -> None:
        if self.task is not None:
            await self.task

    def __call__(self, work: Callable[[], None]) -> Coroutine[Any, Any, None]:
        self.asked += 1
        if self.no_fork is not None:
            raise self.no_fork
        return self._wait()

    async def _wait(self) -> None:
        await self.may_end.wait()
        if self.failure is not None:
            raise self.failure


def scenario(
    test: Callable[[State, Children, list[float], SnapshotSchedule], Awaitable[None]], count: int = 10, start: int = 0
) -> None:
    async def run() -> None:
        state, children, clock = State(), Children(), [100.0]
        members = ConfState((1,))
        await test(
            state,
            children,
            clock,
            SnapshotSchedule(
                applier=cast(Applier, state),
                state_machine=cast(StateMachine, state),
                storage=state,
                between_saves=lambda save: save(),
                files=cast(Snapshotter, state),
                conf_state=lambda: members,
                runtime=real_runtime(asyncio.get_running_loop())._replace(
                    monotonic=lambda: clock[0], create_task=children.spawn, run_in_child=children, with_pauses=iter
                ),
                snapshot_count=count,
                head_start=start,
            ),
        )

    asyncio.run(run())


def test_a_snapshot_begins_after_enough_entries() -> None:
    async def test(state: State, children: Children, clock: list[float], schedule: SnapshotSchedule) -> None:
        state.applied_commands = 9
        schedule.check()
        state.applied_commands, state.is_within_entry = 10, True
        schedule.check()
        assert children.asked == 0
        state.is_within_entry = False
        schedule.check()
        await children.end()
        assert state.created == [Snapshot(7, 2, ConfState((1,)))]
        state.applied_commands = 19
        schedule.check()
        assert children.asked == 1

    scenario(test)


def test_a_long_log_leads_to_one_snapshot() -> None:
    async def test(state: State, children: Children, clock: list[float], schedule: SnapshotSchedule) -> None:
        for written, made in ((MAX_LOG_BYTES - 1, 0), (MAX_LOG_BYTES, 1), (2 * MAX_LOG_BYTES, 2)):
            state.applied_bytes = written
            for _ in range(3):
                schedule.check()
                await children.end()
            assert children.asked == made

    scenario(test)


@pytest.mark.parametrize(("count", "made"), [(USUAL_COUNT - 1, 12), (USUAL_COUNT, 3), (1000 * USUAL_COUNT, 3)])
def test_a_large_state_waits_for_a_log_in_proportion_unless_the_count_is_unusual(count, made):
    async def test(state, children, clock, schedule):
        state.cheaper_log_bytes = 4 * MAX_LOG_BYTES
        for _ in range(12):
            state.applied_bytes += MAX_LOG_BYTES
            state.applied_commands += USUAL_COUNT
            schedule.check()
            await children.end()
        assert len(state.created) == made

    scenario(test, count)


@pytest.mark.parametrize(("compacts_at", "begins_at"), [(50, 96), (110, 110), (500, 120)])
def test_the_snapshot_of_a_swollen_state_waits_a_little_for_a_compaction(compacts_at, begins_at):
    async def test(state, children, clock, schedule):
        while not children.asked:
            state.applied_bytes += 1 << 20
            state.size = (100 << 20) + state.applied_bytes % (compacts_at << 20)
            schedule.check()
        await children.end()
        assert state.applied_bytes >> 20 == begins_at

    scenario(test)


@pytest.mark.parametrize(
    "failure",
    [
        {"no_fork": OSError(errno.EAGAIN, "Resource temporarily unavailable")},
        {"no_fork": OSError(errno.ENOMEM, "Cannot allocate memory")},
        {"failure": ChildFailed(errno.ENOSPC)},
        {"failure": MemoryError()},
    ],
)
def test_a_failed_snapshot_is_repeated_early(failure: Any) -> None:
    async def test(state: State, children: Children, clock: list[float], schedule: SnapshotSchedule) -> None:
        vars(children).update(failure)
        state.applied_commands = 10
        schedule.check()
        await children.end()
        assert state.created == []

        vars(children).update(no_fork=None, failure=None)
        state.applied_commands = 11
        schedule.check()
        assert children.asked == 1, "not at once"
        clock[0] += RETRY_SECONDS
        schedule.check()
        await children.end()
        assert len(state.created) == 1

    scenario(test)


def test_the_files_of_a_killed_child_process_are_deleted_immediately() -> None:
    async def test(state: State, children: Children, clock: list[float], schedule: SnapshotSchedule) -> None:
        children.failure = ChildFailed(-9, 4711)
        state.applied_commands = 10
        schedule.check()
        await children.end()
        assert state.discarded == [4711]

    scenario(test)


def test_a_stopping_member_does_not_wait_for_a_snapshot() -> None:
    async def test(state: State, children: Children, clock: list[float], schedule: SnapshotSchedule) -> None:
        children.may_end.clear()
        state.applied_commands = 10
        schedule.check()
        await asyncio.sleep(0)
        await asyncio.wait_for(schedule.stop(), 10)
        assert children.task is not None
        assert children.task.cancelled()
        assert state.created == []

    scenario(test)


def test_members_take_snapshots_at_different_times() -> None:
    members = ConfState((3, 7, 5), (9,))
    assert [head_start(member, members, 100) for member in (3, 5, 7, 9)] == [0, 25, 50, 75]
    assert head_start(8, ConfState((3, 7)), 100) == 66  # doesn't know yet that it is a member
    assert head_start(1, ConfState(()), 100) == 0


def test_only_the_first_snapshot_is_early() -> None:
    async def test(state: State, children: Children, clock: list[float], schedule: SnapshotSchedule) -> None:
        for commands, made in ((5, 0), (6, 1), (15, 1), (16, 2)):
            state.applied_commands = commands
            schedule.check()
            await children.end()
            assert children.asked == made

    scenario(test, start=4)


def test_only_one_child_process_runs_at_a_time() -> None:
    async def test(state: State, children: Children, clock: list[float], schedule: SnapshotSchedule) -> None:
        for state.applied_commands in (10, 20):
            schedule.check()
        assert children.asked == 1
        await children.end()
        schedule.check()
        await children.end()
        assert len(state.created) == 2

    scenario(test)


def test_the_child_process_writes_the_state_with_pauses() -> None:
    state, parts = Mock(applied_commands=1, is_within_entry=False), Mock()
    parts.create_task.side_effect = lambda finishing: finishing.close()
    parts.monotonic.return_value = state.applied_bytes = state.applied_entries = parts.cheaper_log_bytes = 0
    del state.freeze
    SnapshotSchedule(
        applier=state,
        state_machine=state,
        storage=parts,
        between_saves=parts,
        files=parts,
        conf_state=ConfState,
        runtime=parts,
        snapshot_count=1,
    ).check()
    assert not state.dump.called, "the event loop would wait for it"
    (work,) = parts.run_in_child.call_args.args
    work()
    parts.with_pauses.assert_called_once_with(state.dump())
    assert parts.write.call_args.args[1:] == (state.header(), parts.with_pauses())
