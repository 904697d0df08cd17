"""Following a Docker daemon: races that a real daemon shows only now and then."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Mapping
from functools import partial
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpy.registry.containers.container import Container
from etcdpy.registry.containers.daemon import Daemon, connect
from tests.support.fake_docker import FakeDocker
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
    socket = folder / "docker.sock"
    runner = await docker.serve(socket)
    shown = Shown()
    async with connect(f"unix://{socket}") as daemon:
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


def test_the_first_comparison_knows_all_containers(tmp_path: Path) -> None:
    """Otherwise the registrar would remove the entries of the others."""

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


@pytest.mark.parametrize(
    ("action", "signal", "expected"),
    [("kill", "15", ["running", "stopping", "running"]), ("kill", "1", ["running"]), ("rename", "15", ["running"])],
)
def test_a_container_is_stopping_from_its_stop_signal_until_it_has_survived_it(
    action: str, signal: str, expected: list[str]
) -> None:
    docker = Mock()
    docker.events.run = AsyncMock()
    docker.containers.list = AsyncMock(return_value=[Mock(id="a")])
    inspected = {"Id": "a", "Name": "/a", "Config": {"Image": "web"}, "State": {"Status": "running"}}
    docker.containers.container().show = AsyncMock(return_value=inspected)
    shown: list[str] = []

    async def scenario() -> None:
        events = docker.events.subscribe().queue = asyncio.Queue()
        following = asyncio.create_task(Daemon(docker, INFO).follow(lambda all: shown.append(all["a"].status), 100))
        await asyncio.sleep(1)
        events.put_nowait({"Action": action, "Actor": {"ID": "a", "Attributes": {"signal": signal}}})
        await asyncio.sleep(11)
        assert shown == expected[:2]
        await asyncio.sleep(2)
        assert shown == expected
        inspected["State"] = {"Status": "paused"}
        await asyncio.sleep(100)
        assert (shown[-1], following.done()) == ("paused", False), "a change without an event is found, too"

    in_simulated_time(scenario())
