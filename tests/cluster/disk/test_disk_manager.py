"""A replica carries out the plan for its disk. Here, the state machine has no `freeze`, so a child process writes."""

import asyncio
import errno
from unittest.mock import Mock

import pytest

from cluster.disk import disk_plan
from cluster.disk.disk_plan import RETRY_SECONDS
from cluster.errors import Stopped
from cluster.process.forked import ChildFailed
from cluster.storage.snapshot_files import Snapshotter
from etcdpy.server.cluster_service import awaited
from tests.cluster.disk.test_checkpoints import add
from tests.cluster.test_replica import Alone
from tests.support.simulated_time import in_simulated_time
from tests.support.waiting import until


class Forking(Alone):
    """The test decides whether a child fails before or after the fork, and when it ends."""

    def __init__(self):
        super().__init__(names="a")
        self.forks = 0
        self.no_fork = self.failure = None
        self.may_end = asyncio.Event()
        self.may_end.set()

    def endless_child(self, work):
        self.forks += 1
        if self.no_fork is not None:
            raise self.no_fork
        return self._child(work)

    async def _child(self, work):
        await self.may_end.wait()
        if self.failure is not None:
            raise self.failure
        work()

    @property
    def has_snapshot_of_all(self):
        return self.replica.storage.last_snapshot.index == self.replica.node.raft_index


def test_a_snapshot_begins_with_the_command_that_makes_it_due_and_only_one_runs_at_a_time():
    async def scenario():
        (alone := Forking()).may_end.clear()
        async with alone.running(snapshot_count=3) as replica:
            forks = [(await add(replica, 1), alone.forks)[1] for _ in range(7)]
            assert forks == [0, 0, 1, 1, 1, 1, 1]
            alone.may_end.set()
            await until(lambda: alone.has_snapshot_of_all)
            assert alone.forks == 2

    in_simulated_time(scenario())


@pytest.mark.plain
def test_nothing_is_planned_for_a_ready_that_changes_nothing_on_the_disk(monkeypatch):
    async def scenario():
        async with Forking().running() as replica:
            await add(replica, 1)
            monkeypatch.setattr(disk_plan, "plan", plan := Mock(wraps=disk_plan.plan))
            for _ in range(100):
                await add(replica, 1)
            assert plan.call_count < 5

    in_simulated_time(scenario())


@pytest.mark.parametrize(
    "failure",
    [
        {"no_fork": OSError(errno.EAGAIN, "Resource temporarily unavailable")},
        {"no_fork": OSError(errno.ENOMEM, "Cannot allocate memory")},
        {"failure": ChildFailed(errno.ENOSPC)},
        {"failure": MemoryError()},
    ],
)
def test_a_failed_snapshot_is_retried_without_further_commands(failure, caplog):
    async def scenario():
        vars(alone := Forking()).update(failure)
        async with alone.running(snapshot_count=1) as replica:
            await add(replica, 1)
            await asyncio.sleep(RETRY_SECONDS - 1)
            assert (alone.forks, alone.has_snapshot_of_all) == (1, False)
            alone.no_fork = alone.failure = None
            await until(lambda: alone.has_snapshot_of_all, seconds=2)
        assert caplog.text.count("snapshot failed") == 1

    in_simulated_time(scenario())


def test_the_files_of_a_killed_child_process_are_deleted_immediately(monkeypatch):
    async def scenario():
        (alone := Forking()).failure = ChildFailed(-9, 4711)
        async with alone.running(snapshot_count=1) as replica:
            await add(replica, 1)
            await until(lambda: discard.called, seconds=1)
        discard.assert_called_once_with(4711)

    monkeypatch.setattr(Snapshotter, "discard", discard := Mock())
    in_simulated_time(scenario())


def test_a_stopping_member_does_not_wait_for_a_checkpoint_and_responds_to_all_requests():
    async def scenario():
        (alone := Forking()).may_end.clear()
        results = []
        async with alone.running() as replica:
            await add(replica, 1)
            for _ in range(2):  # the second one waits for the first
                replica.checkpoints.ask(results.append)
                await asyncio.sleep(1)
        replica.disk.ask(results.append)
        assert ([type(result) for result in results], alone.has_snapshot_of_all) == ([Stopped] * 3, False)

    in_simulated_time(scenario())


def test_the_child_process_pauses_for_a_regular_snapshot_but_not_for_a_checkpoint(monkeypatch):
    async def scenario():
        async with (alone := Forking()).running(snapshot_count=1) as replica:
            await add(replica, 1)
            await until(lambda: with_pauses.called)
            await awaited(replica.disk.ask)
        assert (alone.forks, with_pauses.call_count) == (2, 1)

    monkeypatch.setattr("cluster.process.runtime.with_pauses", with_pauses := Mock(side_effect=iter))
    in_simulated_time(scenario())


def test_only_the_child_process_dumps_the_state():
    """The event loop would wait for it."""

    async def scenario():
        (alone := Forking()).may_end.clear()
        alone.machine = lambda: machine
        async with alone.running(snapshot_count=1) as replica:
            await add(replica, 1)
            await until(lambda: alone.forks)
            assert not machine.dump.called

    machine = Alone.machine()
    machine.dump = Mock()
    in_simulated_time(scenario())
