"""Following a Docker daemon: races that a real daemon shows only now and then."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import json
import os
import socket
from collections.abc import AsyncIterator, Mapping
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from aiodocker import DockerError
from aiodocker.containers import DockerContainer
from aiohttp import ClientError

from etcdpy.registry.containers.container import Container
from etcdpy.registry.containers.daemon import STOP_SECONDS, Daemon, StaleSocket, connect
from tests.support.fake_docker import FakeDocker
from tests.support.leftovers import no_collector
from tests.support.simulated_time import in_simulated_time

DEADLINE_SECONDS = 5.0


async def _pause(begun: asyncio.Event, end: asyncio.Event) -> None:
    begun.set()
    await end.wait()


class Shown:
    """What the registrar would compare."""

    def __init__(self) -> None:
        self.first: set[str] | None = None
        self._containers: Mapping[str, Container] | None = None
        self._news = asyncio.Event()

    def show(self, containers: Mapping[str, Container]) -> None:
        self.first = self.first if self.first is not None else {*containers}
        self._containers = dict(containers)
        self._news.set()

    async def becomes(self, **statuses: str) -> None:
        async with asyncio.timeout(DEADLINE_SECONDS):
            while self._containers is None or {id: one.status for id, one in self._containers.items()} != statuses:
                self._news.clear()
                await self._news.wait()


@contextlib.asynccontextmanager
async def followed(docker: FakeDocker, folder: Path) -> AsyncIterator[Shown]:
    path = folder / "docker.sock"
    runner = await docker.serve(path)
    shown = Shown()
    async with connect(f"unix://{path}") as daemon:
        following = asyncio.create_task(daemon.follow(shown.show, 600))
        yield shown
        docker.end()
        with pytest.raises(ExceptionGroup) as ended:
            await following
        assert ended.group_contains(ConnectionError, match="closed the connection")
    await runner.cleanup()


def test_a_container_that_starts_after_the_others_were_listed(tmp_path: Path) -> None:
    async def work() -> None:
        docker = FakeDocker({"early": "running"})

        async def start_another() -> None:
            docker.start("late")

        docker.before["/containers/early/json"] = start_another
        async with followed(docker, tmp_path) as shown:
            await shown.becomes(early="running", late="running")

    asyncio.run(work())


def test_what_docker_has_said_about_a_container_needs_no_garbage_collection(tmp_path):
    def documents():
        return sum(type(one) is DockerContainer for one in gc.get_objects())

    async def work():
        async with followed(FakeDocker({"a": "running"}), tmp_path) as shown:
            await shown.becomes(a="running")

    with no_collector():
        before = documents()
        asyncio.run(work())
        assert documents() <= before


def test_the_first_comparison_knows_all_containers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise the registrar would remove the entries of the others."""
    monkeypatch.setattr("etcdpy.registry.containers.daemon.STRAGGLER_SECONDS", 600)

    async def work() -> None:
        docker = FakeDocker({"quick": "running", "slow": "running"})
        docker.before["/containers/slow/json"] = partial(asyncio.sleep, 0.2)
        async with followed(docker, tmp_path) as shown:
            await shown.becomes(quick="running", slow="running")
            assert shown.first == {"quick", "slow"}

    asyncio.run(work())


def test_one_container_without_an_answer_delays_no_other(tmp_path: Path) -> None:
    async def work() -> None:
        docker = FakeDocker()
        is_free = asyncio.Event()
        docker.before["/containers/stuck/json"] = is_free.wait
        async with followed(docker, tmp_path) as shown:
            await shown.becomes()
            docker.start("stuck")
            docker.start("other")
            await shown.becomes(other="running")
            is_free.set()
            await shown.becomes(other="running", stuck="running")

    asyncio.run(work())


def test_an_answer_that_is_older_than_the_last_event(tmp_path: Path) -> None:
    async def work() -> None:
        docker = FakeDocker()
        answers = asyncio.Event()
        asked = [asyncio.Event(), asyncio.Event()]
        async with followed(docker, tmp_path) as shown:
            await shown.becomes()
            for id, event in zip(("paused", "dead"), asked, strict=True):
                docker.after[f"/containers/{id}/json"] = partial(_pause, event, answers)
                docker.start(id)
                await event.wait()
            docker.states["paused"] = "paused"
            docker.send("pause", "paused")
            docker.send("die", "dead")
            docker.start("marker")
            await shown.becomes(marker="running")
            answers.set()
            await shown.becomes(marker="running", paused="paused")

    asyncio.run(work())


def test_the_exit_code_of_a_container_that_was_disconnected_before_it_died(tmp_path: Path) -> None:
    """Newer versions of Docker send the events in this order."""

    async def work() -> None:
        docker = FakeDocker({"failed": "running", "done": "running"})
        async with followed(docker, tmp_path) as shown:
            await shown.becomes(failed="running", done="running")
            docker.states |= {"failed": "exited", "done": "exited"}
            docker.exit_codes["failed"] = 3
            docker.send("disconnect", "done")
            await shown.becomes(failed="running")
            docker.send("disconnect", "failed")
            await shown.becomes(failed="exited")

    asyncio.run(work())


@pytest.mark.parametrize("is_removed", [False, True])
def test_the_answer_about_a_failed_container_arrives_before_its_event(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_removed: bool
) -> None:
    """Both arrive in one pause of `show`. After `docker run --rm`, the answer may be that there is no container."""
    monkeypatch.setattr("etcdpy.registry.containers.daemon.PAUSE_SECONDS", 0.4)
    monkeypatch.setattr("etcdpy.registry.containers.daemon.LATE_EVENT_SECONDS", 60)

    async def work() -> None:
        docker = FakeDocker({"failed": "running"})
        async with followed(docker, tmp_path) as shown:
            await shown.becomes(failed="running")
            docker.states = {} if is_removed else {"failed": "exited"}
            docker.exit_codes["failed"] = 3
            docker.send("disconnect", "failed")
            await asyncio.sleep(0.05)
            docker.send("die", "failed", exitCode="3")
            await shown.becomes(failed="exited")

    asyncio.run(work())


def test_a_container_that_is_gone_without_an_event_of_its_end(tmp_path: Path) -> None:
    async def work() -> None:
        docker = FakeDocker({"gone": "running"})
        async with followed(docker, tmp_path) as shown:
            await shown.becomes(gone="running")
            docker.states = {}
            docker.send("disconnect", "gone")
            await shown.becomes()

    asyncio.run(work())


INFO = {"Name": "host", "ID": "1", "DockerRootDir": "/var/docker/", "SystemTime": "2026-01-01T00:00:00Z"}


def test_daemons_on_one_host_and_copies_of_a_machine_have_different_ids() -> None:
    assert Daemon(Mock(), INFO).id == "host:1:var:docker"


def test_a_url_that_is_not_dockers_is_named() -> None:
    with pytest.raises(ValueError, match="Docker host 'nonsense': expected unix://"):
        asyncio.run(connect("nonsense").__aenter__())


def test_a_daemon_that_is_missing_or_silent_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fails(reason: str) -> None:
        with pytest.raises(ConnectionError, match=f"Docker doesn't answer at unix://{path}: {reason}$"):
            asyncio.run(asyncio.wait_for(connect(f"unix://{path}").__aenter__(), DEADLINE_SECONDS))

    path = tmp_path / "docker.sock"
    fails("No such file or directory")
    monkeypatch.setattr("etcdpy.registry.containers.daemon.ANSWER_SECONDS", 0.01)
    with socket.create_server(str(path), family=socket.AF_UNIX):
        fails("no answer in time")


def test_only_a_socket_that_was_deleted_is_stale(tmp_path: Path) -> None:
    """An open descriptor keeps the file, as a bind mount does."""
    path = tmp_path / "docker.sock"
    socket.create_server(str(path), family=socket.AF_UNIX).close()
    mounted = os.open(path, os.O_PATH)
    try:
        for error in (ConnectionError, StaleSocket):
            with pytest.raises(error):
                asyncio.run(connect(f"unix:///proc/self/fd/{mounted}").__aenter__())
            path.unlink(missing_ok=True)
    finally:
        os.close(mounted)


class Simulated:
    """A followed daemon without I/O, for simulated time. Its container `a` stops with signal 3, within 20 s."""

    def __init__(self) -> None:
        self.status = "running"
        self.error: Exception | None = None
        """The answer to each request about the container."""
        self.delays: list[float] = []
        """The latency of the next requests about the container."""
        self.listed = ["a"]
        self.summary = {"State": "running", "Status": "Up 1 second"}
        self.shown: list[str] = []
        """The status at each call of `show`, or `gone`."""
        self.asked: dict[str, Any] = {}
        """The parameters of the request for events."""
        self._events: asyncio.Queue[dict[str, Any]] = asyncio.Queue()
        docker = Mock()
        docker.events.subscribe().queue = self._events
        docker.events.run = self._subscribe
        docker.containers.list = self._list
        docker.containers.container = lambda id: Mock(show=partial(self._inspect, id))
        self._daemon = Daemon(docker, INFO)
        self.following = asyncio.create_task(self._daemon.follow(self._show, 100))

    async def send(self, action: str, kind: str = "container", id: str = "a", **attributes: str) -> None:
        """Like Docker, it sends only the events that the filters allow. Then a second passes."""
        filters = json.loads(self.asked["filters"])
        if kind in filters["type"] and action.partition(":")[0] in filters["event"]:
            actor = {"ID": id, "Attributes": {"name": "x", **attributes}}
            self._events.put_nowait({"Type": kind, "Action": action, "Actor": actor})
        await asyncio.sleep(1)

    def _show(self, containers: Mapping[str, Container]) -> None:
        if not self._daemon.undescribed:
            self.shown.append(containers["a"].status if containers else "gone")

    async def _subscribe(self, **parameters: Any) -> None:
        self.asked = parameters

    async def _list(self) -> list[Mock]:
        return [DockerContainer(Mock(), Id=id, **self.summary) for id in self.listed]

    async def _inspect(self, id: str) -> dict[str, Any]:
        """The answer is 1.5 s old when it arrives."""
        state = {"Status": self.status}
        await asyncio.sleep(self.delays.pop() if self.delays else 1.5)
        if self.error or id != "a":
            raise self.error or DockerError(404, "no such container")
        config = {"Image": "web", "StopSignal": "SIGQUIT", "StopTimeout": 20}
        return {"Id": id, "Name": "/a", "Config": config, "State": state}


async def simulated() -> Simulated:
    docker = Simulated()
    await asyncio.sleep(2)
    assert docker.shown.pop() == "running"
    return docker


@pytest.mark.parametrize(
    ("action", "signal", "expected"), [("kill", "3", True), ("kill", "15", False), ("rename", "3", False)]
)
def test_a_container_is_stopping_from_its_stop_signal_until_it_has_survived_it(
    action: str, signal: str, expected: bool
) -> None:
    async def scenario() -> None:
        docker = await simulated()
        await docker.send("unpause")  # its answer arrives after the signal
        await docker.send(action, signal=signal)
        await docker.send("health_status: unhealthy")
        await asyncio.sleep(STOP_SECONDS + 1)  # `docker stop -t` may wait far longer than the container's own 20 s
        assert {*docker.shown} == ({"stopping"} if expected else {"running"})
        await asyncio.sleep(2)
        assert docker.shown[-1] == "running"
        docker.status = "paused"
        await asyncio.sleep(103)
        assert docker.shown[-1] == "paused", "a change without an event is found, too"
        assert "no event" in repr(docker.following.exception())

    in_simulated_time(scenario())


@pytest.mark.parametrize(
    "action", ["start", "pause", "unpause", "health_status: healthy", "rename", "connect", "disconnect"]
)
def test_each_event_that_can_change_an_entry_is_noticed(action: str) -> None:
    async def scenario() -> None:
        docker = await simulated()
        await docker.send("kill", id="unknown", signal="3")
        docker.status = "paused"
        await (docker.send(action, "network", "bridge", container="a") if "connect" in action else docker.send(action))
        await asyncio.sleep(1)
        assert docker.shown == ["paused"]

    in_simulated_time(scenario())


@pytest.mark.parametrize(("action", "status"), [("unpause", "running"), ("die", "exited")])
def test_a_container_that_does_not_work_is_still_followed(action: str, status: str) -> None:
    async def scenario() -> None:
        docker = await simulated()
        for event, new in (("pause", "paused"), (action, status)):
            docker.status = new
            await docker.send(event, exitCode="1")
            await asyncio.sleep(1)
        assert docker.shown == ["paused", status]

    in_simulated_time(scenario())


def test_events_are_asked_for_from_the_time_of_the_daemon_s_own_clock() -> None:
    async def scenario() -> None:
        assert (await simulated()).asked["since"] == 1_767_225_600 - STOP_SECONDS

    in_simulated_time(scenario())


@pytest.mark.parametrize(("signal", "expected"), [("1", ["exited", "gone"]), ("3", ["stopping", "gone", "gone"])])
def test_a_failure_is_shown_once_and_an_error_after_the_stop_signal_is_none(signal: str, expected: list[str]) -> None:
    async def scenario() -> None:
        docker = await simulated()
        await docker.send("kill", signal=signal)
        docker.listed, docker.status = [], "exited"
        await docker.send("die", exitCode="1")
        await asyncio.sleep(100)
        assert docker.shown == expected

    in_simulated_time(scenario())


def test_the_regular_comparison_does_not_bring_back_a_stopping_container() -> None:
    async def scenario() -> None:
        docker = await simulated()
        await asyncio.sleep(95)
        await docker.send("kill", signal="3")
        await asyncio.sleep(10)
        assert docker.shown == ["stopping", "stopping"]

    in_simulated_time(scenario())


def test_the_exit_code_may_arrive_a_moment_after_the_container_was_removed() -> None:
    async def scenario() -> None:
        docker = await simulated()
        docker.error = DockerError(404, "no such container")
        await docker.send("disconnect")
        await asyncio.sleep(0.7)
        await docker.send("die", exitCode="1")
        assert docker.shown == ["exited"]

    in_simulated_time(scenario())


def test_a_container_that_ends_without_any_event_is_found_missing() -> None:
    async def scenario() -> None:
        docker = await simulated()
        docker.listed, docker.status = [], "exited"
        await asyncio.sleep(102)
        assert {*docker.shown} == {"gone"}
        assert "no event" in repr(docker.following.exception())

    in_simulated_time(scenario())


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (DockerError(500, "busy"), "busy"),
        (ClientError("cut"), "cut"),
        (OSError("reset"), "reset"),
        (TimeoutError(), "no answer in time"),
    ],
)
def test_a_container_stays_if_docker_fails_to_describe_it(
    caplog: pytest.LogCaptureFixture, error: Exception, reason: str
) -> None:
    async def scenario() -> None:
        docker = await simulated()
        docker.error = error
        await docker.send("rename")
        await asyncio.sleep(5)
        assert (docker.shown, docker.following.done()) == ([], False)
        assert f"describe the container a: {reason}" in caplog.text

    in_simulated_time(scenario())


@pytest.mark.parametrize("seconds", [1, 600])
@pytest.mark.parametrize(
    "error",
    [DockerError(500, "busy"), DockerError(404, "of a proxy"), ClientError(), ValueError(), KeyError("message")],
    ids=repr,
)
def test_a_failed_inspect_is_retried_within_seconds(
    caplog: pytest.LogCaptureFixture, error: Exception, seconds: int
) -> None:
    async def scenario() -> None:
        docker = await simulated()
        docker.error, docker.status = error, "paused"
        await docker.send("pause")
        await asyncio.sleep(seconds + 10 * (seconds > 1))
        docker.error = None
        await asyncio.sleep(5)
        assert docker.shown[-1:] == ["paused"]
        assert len(caplog.records) <= 1

    in_simulated_time(scenario())


def test_an_inspect_that_hangs_is_retried_within_seconds() -> None:
    async def scenario() -> None:
        docker = await simulated()
        docker.delays, docker.status = [600], "paused"
        await docker.send("pause")
        await asyncio.sleep(4)
        assert docker.shown == ["paused"]

    in_simulated_time(scenario())


def test_a_slow_daemon_gets_its_time() -> None:
    async def scenario() -> None:
        docker = Simulated()
        docker.delays = [14] * 9
        await asyncio.sleep(30)
        assert docker.shown == ["running"]

    in_simulated_time(scenario())


def test_one_failure_does_not_hide_a_container_from_the_first_comparison() -> None:
    async def scenario() -> None:
        docker = Simulated()
        docker.error = DockerError(500, "busy")
        await asyncio.sleep(1.6)
        docker.error = None
        await asyncio.sleep(3)
        assert docker.shown == ["running"]

    in_simulated_time(scenario())


def test_a_burst_of_changes_is_shown_in_few_calls() -> None:
    async def scenario() -> None:
        docker = await simulated()
        async with asyncio.TaskGroup() as events:
            for action in ("kill", "die"):
                events.create_task(docker.send(action, signal="3"))
                await asyncio.sleep(0.02)
            assert docker.shown == ["stopping"]
        assert docker.shown == ["stopping", "gone"]

    in_simulated_time(scenario())


@pytest.mark.parametrize("has_event", [False, True])
@pytest.mark.parametrize(
    ("summary", "seconds"), [({"State": "paused"}, 6), ({"Status": "Up 1 second (Paused)"}, 6), ({}, 101)]
)
def test_a_change_without_an_event_ends_the_subscription(summary: dict, seconds: int, has_event: bool) -> None:
    """The event comes late, while the comparison is looking at the container."""

    async def scenario() -> None:
        docker = await simulated()
        docker.status = "paused"
        docker.summary |= summary
        await asyncio.sleep(seconds - 2)
        await docker.send("pause", id="a" if has_event else "other")
        await asyncio.sleep(5)
        assert docker.shown[-1] == "paused"
        assert docker.following.done() != has_event
        assert has_event or "no event for a change of the container a" in repr(docker.following.exception())

    in_simulated_time(scenario())
