"""Work in a forked child process: it sees the parent's memory at the time of the fork, and keeps no file open."""

from __future__ import annotations

import asyncio
import errno
import fcntl
import gc
import os
import signal
import socket
import time
from collections.abc import Callable, Coroutine, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from cluster.process import forked
from cluster.process.forked import ChildFailed, run_in_child, with_pauses
from cluster.storage.disk import RealDisk
from tests.support.waiting import DEADLINE_SECONDS


def start_child(work: Callable[[], object]) -> Coroutine[Any, Any, None]:
    """Forks immediately, like `run_in_child`. Ignores the result of `work`."""

    def without_result() -> None:
        work()

    return run_in_child(without_result)


async def in_child(work: Callable[[], object]) -> None:
    await start_child(work)


def test_the_child_process_sees_the_memory_at_the_time_of_the_fork(tmp_path: Path) -> None:
    state = ["before"]

    async def scenario() -> None:
        child = start_child(lambda: (tmp_path / "out").write_text(state[0]))
        state[0] = "after"
        await child

    asyncio.run(scenario())
    assert (tmp_path / "out").read_text() == "before"


def test_an_exception_in_the_child_process_is_reported() -> None:
    with pytest.raises(ChildFailed) as caught:
        asyncio.run(in_child(lambda: [][1]))
    assert caught.value.status == 1


def test_an_os_error_in_the_child_process_is_reported_with_its_text(tmp_path: Path) -> None:
    with pytest.raises(ChildFailed, match="No such file") as caught:
        asyncio.run(in_child(lambda: (tmp_path / "none").read_bytes()))
    assert caught.value.status == errno.ENOENT


def test_a_killed_child_process_is_reported() -> None:
    with pytest.raises(ChildFailed) as caught:
        asyncio.run(in_child(lambda: os.kill(os.getpid(), 9)))
    assert caught.value.status == -9


def test_the_child_process_closes_inherited_descriptors(tmp_path: Path) -> None:
    ours, theirs = socket.socketpair()
    ours.settimeout(10)
    release = tmp_path / "release"
    os.mkfifo(release)

    async def scenario() -> None:
        child = start_child(release.read_bytes)
        theirs.close()
        assert await asyncio.to_thread(ours.recv, 1) == b""  # end of stream: no process has a copy of `theirs`
        await asyncio.to_thread(release.write_bytes, b"")
        await child

    asyncio.run(scenario())
    ours.close()


def test_cancelling_kills_the_child_process(tmp_path: Path) -> None:
    """Otherwise, `asyncio.run` would wait forever for the thread that waits for the child."""
    never = tmp_path / "never"
    os.mkfifo(never)

    async def scenario() -> None:
        waiting = asyncio.ensure_future(start_child(never.read_bytes))
        await asyncio.sleep(0)
        waiting.cancel()
        with pytest.raises(asyncio.CancelledError):
            await waiting

    asyncio.run(asyncio.wait_for(scenario(), 10))


def test_cancelling_just_after_the_end_of_the_child_process_works() -> None:
    async def scenario() -> None:
        waiting = asyncio.ensure_future(run_in_child(lambda: None))
        await asyncio.sleep(0)
        time.sleep(0.5)  # noqa: ASYNC251  # it ends, and the loop has not heard of it yet
        waiting.cancel()
        with pytest.raises(asyncio.CancelledError):
            await waiting

    asyncio.run(scenario())


def test_cancelling_waits_until_the_child_process_has_ended(tmp_path: Path) -> None:
    told, never = tmp_path / "told", tmp_path / "never"
    os.mkfifo(told)
    os.mkfifo(never)

    def work() -> None:
        told.write_text(str(os.getpid()))
        never.read_bytes()

    async def scenario() -> None:
        waiting = asyncio.ensure_future(run_in_child(work))
        pid = int(await asyncio.to_thread(told.read_text))
        waiting.cancel()
        await asyncio.sleep(0)
        waiting.cancel()
        with pytest.raises(asyncio.CancelledError):
            await waiting
        with pytest.raises(ProcessLookupError):
            os.kill(pid, 0)

    asyncio.run(scenario())


def test_opening_a_spare_file_does_not_kill_its_writer(tmp_path: Path) -> None:
    file, call = tmp_path / "file", fcntl.fcntl
    file.touch()

    def interrupted(handle: int, command: int, argument: int) -> int:
        result = call(handle, command, argument)
        if (command, argument) == (fcntl.F_SETLEASE, fcntl.F_WRLCK):
            with pytest.raises(BlockingIOError):
                os.open(file, os.O_RDONLY | os.O_NONBLOCK)
        return result

    def work() -> None:
        fcntl.fcntl = interrupted  # type: ignore[assignment]
        RealDisk().reuse(str(file))

    asyncio.run(in_child(lambda: work()))


def test_the_child_process_has_its_own_session_with_the_lowest_priority(tmp_path: Path) -> None:
    told = tmp_path / "told"

    def tell() -> None:
        autogroup = Path("/proc/self/autogroup")
        weight = autogroup.read_text().split()[-1] if autogroup.exists() else "19"
        told.write_text(f"{os.getsid(0) == os.getpid()} {os.nice(0)} {weight}")

    asyncio.run(in_child(tell))
    assert told.read_text() == "True 19 19"


def test_the_child_process_repeats_a_refused_change_of_its_priority(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    told, answers = tmp_path / "told", [errno.ENOENT, errno.EAGAIN, errno.EAGAIN]
    monkeypatch.setattr(forked, "_lower_session_priority", lambda _: answers.pop())
    asyncio.run(in_child(lambda: told.write_text(str(answers))))
    assert told.read_text() == "[]"


def test_the_kernel_kills_the_child_process_first_when_memory_is_full(tmp_path: Path) -> None:
    told = tmp_path / "told"
    asyncio.run(in_child(lambda: told.write_text(Path("/proc/self/oom_score_adj").read_text())))
    assert told.read_text() == "1000\n"


def test_the_child_process_pauses_nineteen_times_as_long_as_it_works(monkeypatch: pytest.MonkeyPatch) -> None:
    worked = [0.0]
    rested: list[float] = []
    monkeypatch.setattr(time, "process_time", lambda: worked[0])
    monkeypatch.setattr(time, "sleep", rested.append)

    def work() -> Iterator[bytes]:
        for seconds in (1.0, 0.5, 0.25):
            worked[0] += seconds
            yield b"%f" % seconds

    assert list(with_pauses(work())) == list(work())
    assert rested == [19.0, 9.5, 4.75]


def test_the_child_process_keeps_only_the_given_descriptor_and_collects_no_garbage(tmp_path: Path) -> None:
    with open(os.devnull) as before, (tmp_path / "told").open("w") as kept, open(os.devnull) as after:

        def tell() -> None:
            is_open = [os.path.lexists(f"/proc/self/fd/{file.fileno()}") for file in (before, after)]
            print(is_open, gc.isenabled(), file=kept, flush=True)

        asyncio.run(run_in_child(tell, keeps_open=kept.fileno()))
    assert (tmp_path / "told").read_text() == "[False, False] False\n"


def test_the_child_process_closes_high_descriptors_without_trying_a_million_numbers(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Some builds of Python, such as that of conda, make a system call for each number."""
    tried: list[int] = []
    close_range = os.closerange

    def counted(first: int, end: int) -> None:
        tried.append(end - first)
        close_range(first, end)

    def check() -> None:
        assert sum(tried) < 100_000
        with pytest.raises(OSError, match="Bad file descriptor"):
            os.fstat(high)

    monkeypatch.setattr(os, "closerange", counted)
    with open(os.devnull) as file, open(high := fcntl.fcntl(file, fcntl.F_DUPFD, 1000)):
        asyncio.run(run_in_child(check))


def test_the_child_process_ends_with_its_parent() -> None:
    ours, theirs = socket.socketpair()
    ours.settimeout(DEADLINE_SECONDS)

    def child(parent_id: int) -> None:
        os.kill(parent_id, signal.SIGKILL)
        theirs.recv(1)

    def parent() -> None:
        run_in_child(partial(child, os.getpid()), keeps_open=theirs.fileno()).close()
        theirs.recv(1)

    with ours:
        with theirs, pytest.raises(ChildFailed, match="status -9"):
            asyncio.run(run_in_child(parent, keeps_open=theirs.fileno()))
        assert ours.recv(1) == b"", "no process has a copy of `theirs`"


def test_a_failure_names_the_child_process(tmp_path: Path) -> None:
    """The names of its temporary files contain its id."""
    told = tmp_path / "told"

    def fail() -> None:
        told.write_text(str(os.getpid()))
        raise RuntimeError

    with pytest.raises(ChildFailed) as caught:
        asyncio.run(in_child(fail))
    assert caught.value.pid == int(told.read_text())
