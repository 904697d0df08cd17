"""The zone follows the store."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any
from unittest.mock import Mock

import pytest

from etcdpy.client import AsyncClient, Client, EtcdError, PermissionDenied
from etcdpy.client.values import Event, Node
from etcdpy.registry.dns.entries import Encoder
from etcdpy.registry.dns.zone import Zone
from etcdpy.registry.loading import Loader
from etcdpy.testing import Cluster
from tests.etcdpy.registry.dns.judge import DOMAIN, answers, ask
from tests.support.cluster import eventually
from tests.support.simulated_time import in_simulated_time

WEB = f"web.{DOMAIN}"
SECONDS = 10.0


def make(*directories: str) -> tuple[Zone, Loader]:
    zone = Zone(DOMAIN, serial=1, ttl=5)
    return zone, Loader(zone, dict.fromkeys(directories, Encoder(DOMAIN, 5).encode))


def follow(cluster: Cluster, loader: Loader, check: Callable[[], None]) -> None:
    """Runs the loader, while another thread checks its work."""

    async def run() -> None:
        async with AsyncClient(cluster.endpoints) as etcd, asyncio.timeout(SECONDS):
            following = asyncio.create_task(loader.follow(etcd))
            checking = asyncio.create_task(asyncio.to_thread(check))
            await asyncio.wait([following, checking], return_when=asyncio.FIRST_COMPLETED)
            assert not following.done(), following.exception()
            await checking
            following.cancel()

    asyncio.run(run())


def test_a_file_instead_of_the_directory_is_ignored(member: Cluster, etcd: Client) -> None:
    zone, loader = make("/services")

    def check() -> None:
        eventually(lambda: zone.is_complete, "complete zone")
        etcd.delete("/services")
        etcd.set("/services/web/1", "10.0.0.1:80")
        eventually(lambda: bool(ask(zone, WEB).answer), "new entry")
        etcd.delete("/services", recursive=True)
        etcd.set("/services", "no directory")
        etcd.delete("/services")
        etcd.set("/services/web/2", "10.0.0.2:80")
        eventually(lambda: "10.0.0.2" in str(ask(zone, WEB)), "new entry")

    etcd.set("/services", "no directory")
    follow(member, loader, check)


@pytest.mark.plain
def test_the_zone_is_complete_when_all_directories_are_loaded(monkeypatch: pytest.MonkeyPatch) -> None:
    zone, loader = make("/a", "/b")
    large, _ = loader.copy.directories
    files = tuple(Node(f"/a/web/{number}", f"10.0.0.{number}:80") for number in range(100))
    large.replace(large.path, Node(large.path, dir=True, nodes=files))

    async def load() -> None:
        following = asyncio.create_task(loader.follow(scripted(monkeypatch, a=[None], b=[None])))
        for _ in range(3):
            await asyncio.sleep(0)
        assert files[0].key not in large.news, "the oldest change comes first"
        assert large.news, "queries have a turn"
        assert loader.copy.is_complete
        assert not zone.is_complete
        await loader.completed.wait()
        assert not large.news
        following.cancel()

    in_simulated_time(load())
    assert zone.is_complete
    assert len(answers(zone, WEB, limit=4096)) == 100


def tree(files: dict[str, int]) -> Node:
    """Each number is the end of an address."""
    return Node("", dir=True, nodes=tuple(Node(key, f"10.0.0.{number}:80") for key, number in files.items()))


def loaded(zone: Zone, loader: Loader, name: str = "*") -> set[int]:
    for directory in loader.copy.directories:
        directory.load_into(zone)
    zone.is_complete = True
    return {int(one.to_text().split(".")[3]) for found in ask(zone, f"{name}.{DOMAIN}").answer for one in found}


@pytest.mark.parametrize(("path", "prefix"), [("/s", "/s"), ("s/", "/s"), ("/", "")])
def test_a_new_copy_replaces_the_old_one_and_only_its_differences_are_loaded(path: str, prefix: str) -> None:
    zone, loader = make(path)
    (directory,) = loader.copy.directories
    same, changed, removed, new = (f"{prefix}/shop/{id}" for id in "abcd")
    directory.replace(directory.path, tree({same: 1, changed: 2, removed: 3}))
    assert loaded(zone, loader, "shop") == {1, 2, 3}
    directory.replace(directory.path, tree({same: 1, changed: 4, new: 5}))
    directory.apply(Event("set", Node(prefix or "/", '{"host": "10.0.0.9"}')))  # a file instead of the directory
    directory.apply(Event("update", Node(same, "10.0.0.1:80")))
    assert directory.news.keys() == {changed, removed, new}
    assert loaded(zone, loader, "shop") == {1, 4, 5}
    directory.replace(directory.path, None)
    assert loaded(zone, loader) == set()


@pytest.mark.parametrize("action", ["delete", "expire", "compareAndDelete"])
def test_a_removal_takes_away_exactly_its_file_or_directory(action: str) -> None:
    zone, loader = make("/s")
    (directory,) = loader.copy.directories
    directory.replace("/s", tree({"/s/web/1": 1, "/s/web2/1": 2, "/s/db/1": 3, "/s/db/2": 4}))
    directory.apply(Event("update", Node("/s/db", dir=True, ttl=60)))
    directory.apply(Event(action, Node("/s/web", dir=True)))
    directory.apply(Event(action, Node("/s/db/1", "")))
    assert loaded(zone, loader) == {2, 4}
    directory.apply(Event("set", Node("/s/web/1", "10.0.0.1:80")))
    assert loaded(zone, loader) == {1, 2, 4}


def test_two_directories_may_have_the_same_names() -> None:
    zone, loader = make("/a", "/b")
    for number, directory in enumerate(loader.copy.directories):
        directory.replace(directory.path, tree({f"{directory.path}/web/1": number}))
    assert loaded(zone, loader, "web") == {0, 1}


def scripted(monkeypatch: pytest.MonkeyPatch, **scripts: list[EtcdError | None]) -> Mock:
    """A client. Each attempt to follow a directory ends with the next error, or with a change for None."""

    def following(session: object, path: str, contents: object, **_: object) -> Mock:
        made = Mock(error=None, current_at=0, directory=path, script=iter(scripts[path.strip("/")]))
        made.next.return_value = made
        return made

    async def run(made: Any) -> bool:
        for error in made.script:
            made.error = error
            made.current_at += error is None
            return error is None
        return await asyncio.Event().wait()

    monkeypatch.setattr("etcdpy.registry.copy.Following", following)
    return Mock(run=run)


def play(monkeypatch: pytest.MonkeyPatch, **scripts: list[EtcdError | None]) -> Zone:
    async def scenario() -> None:
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(loader.follow(scripted(monkeypatch, **scripts)), 1)

    zone, loader = make(*scripts)
    in_simulated_time(scenario())
    return zone


@pytest.mark.plain
def test_a_directory_without_permission_does_not_count_unless_all_are_so(monkeypatch: pytest.MonkeyPatch) -> None:
    denied, away = PermissionDenied("no"), EtcdError("away")
    assert play(monkeypatch, a=[denied], b=[None]).is_complete
    assert play(monkeypatch, a=[None], b=[denied]).is_complete
    assert not play(monkeypatch, a=[None], b=[away]).is_complete
    assert not play(monkeypatch, a=[denied], b=[denied]).is_complete


@pytest.mark.plain
def test_a_failure_and_its_end_are_logged_once(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    play(monkeypatch, a=[None, EtcdError("away"), EtcdError("still away"), None, None])
    assert caplog.messages == ["can't follow /a, trying again: away", "following /a again"]
