"""The copy of the registry is complete, follows each change, and knows how old it is."""

from __future__ import annotations

import asyncio
import gc
import json
import os
import threading
from collections.abc import Iterator
from dataclasses import replace
from itertools import islice
from typing import Any, NoReturn
from unittest.mock import Mock

import pytest

from etcdpy.client import Client, ClientClosed, PermissionDenied, Unavailable
from etcdpy.client.blocking.connections import BlockingStream
from etcdpy.client.flow import now
from etcdpy.registry import AsyncDiscovery, Discovery, Instance, discovery, freshness
from etcdpy.registry.catalogue import read_instance
from etcdpy.registry.copy import Directory
from etcdpy.registry.following import Following
from etcdpy.testing import Cluster
from tests.etcdpy.client.relay import Relay
from tests.etcdpy.registry.library import Library, libraries, listening
from tests.etcdpy.registry.test_naming import IMAGES, OLD, compose, on
from tests.support.cluster import eventually
from tests.support.ports import free_port
from tests.support.waiting import until

A = Instance("web", "a", "10.0.0.1", 80)
B = Instance("web", "b", "10.0.0.2", 80)
ASK_SECONDS = 0.2


@pytest.fixture
def frequent_questions(monkeypatch: pytest.MonkeyPatch) -> None:
    """`test_freshness.py` checks the usual times, with a simulated clock."""
    monkeypatch.setattr(freshness, "ASK_SECONDS", ASK_SECONDS)


def wait_for_confirmation(*copies: Discovery) -> None:
    """Waits until the copies are known to be newer than this call."""
    called = now()
    eventually(lambda: all(now() - called > copy.age for copy in copies), "confirmation")


def wait_until_old(copy: Discovery) -> None:
    eventually(lambda: copy.age > 3 * ASK_SECONDS, "greater age")


def put(etcd: Client, *instances: Instance, health: str = "passing") -> None:
    for one in instances:
        value = {"address": one.address, "port": one.port, "health": health, "host": one.host}
        etcd.set(f"/services/{one.name}/{one.id}", json.dumps(value))


def test_all_formats_and_places_are_read(etcd: Client, library: Library) -> None:
    etcd.set("/services/web/a", "10.0.0.1:80")
    etcd.set("/services/web/b", '{"address": "10.0.0.2", "port": 80}')
    etcd.set("/skydns/internal/services/web/c", '{"host": "10.0.0.3", "port": 80}')
    etcd.set("/services/admin/d", "10.0.0.4:80")
    etcd.set("/services/web/east/f", "10.0.0.6:80")
    etcd.set("/elsewhere/web/e", "10.0.0.5:80")
    with library.discover("web") as web, library.discover() as everything:
        assert {one.id for one in web.instances()} == {"a", "b", "c"}
        assert {one.id for one in everything.instances()} == {"a", "b", "c", "d", "f"}
    with library.discover("web", prefix="/elsewhere/") as web:
        assert web.choose() == Instance("web", "e", "10.0.0.5", 80)
        assert [one.id for one in web.instances()] == ["e"]


def test_critical_instances_are_only_returned_when_asked_for(etcd: Client, library: Library) -> None:
    put(etcd, A)
    put(etcd, B, health="critical")
    with library.discover("web") as web:
        assert web.instances() == [A]
        assert [one.id for one in web.instances(all=True)] == ["a", "b"]
        assert {web.choose() for _ in range(4)} == {A}


def test_changes_begin_with_the_present_instances(etcd: Client, library: Library) -> None:
    put(etcd, Instance("admin", "a", "10.0.0.3", 80), A)
    with library.discover("web") as web:
        changes = web.changes()
        assert next(changes) == ("added", A)
        put(etcd, B)
        assert next(changes) == ("added", B)
        put(etcd, A, health="critical")
        assert next(changes) == ("removed", A)
        assert next(web.changes()) == ("added", B)
        etcd.delete("/services", recursive=True)
        assert next(changes) == ("removed", B)
        assert web.instances(all=True) == []
    assert list(changes) == []


@pytest.mark.parametrize("closes", ["discovery", "client"])
def test_changes_end(member: Cluster, library: Library, closes: str) -> None:
    web = library.discover("web")
    web.instances()
    reader = threading.Thread(target=lambda: list(web.changes()))
    reader.start()
    (web if closes == "discovery" else library.client).close()
    reader.join(10)
    assert not reader.is_alive()
    web.close()


def test_a_choice(etcd: Client, library: Library) -> None:
    with library.discover("web") as web:
        assert web.choose() is None
        changes = web.changes()
        near, here = Instance("web", "near", "127.0.0.9", 80), Instance("web", "here", "127.0.0.8", 80, host="here")
        put(etcd, A, B, near, here)
        list(islice(changes, 4))
        assert sorted(one.id for one in (web.choose() for _ in range(8)) if one) == sorted(
            ["a", "b", "here", "near"] * 2
        )
        assert {one.id for one in (web.choose("random") for _ in range(200)) if one} == {"a", "b", "here", "near"}
        with pytest.raises(ValueError, match="order 'fastest': expected one of round-robin, random, nearest"):
            web.choose("fastest")  # type: ignore[arg-type]


def test_without_an_answer_the_first_call_fails_with_the_reason(library: Library, member: Cluster) -> None:
    member.members[0].pause()
    try:
        library.client.session.timeout = 0.5
        with library.discover("web") as web:
            assert web.age == float("inf")
            with pytest.raises(Unavailable, match=r"in time$"):
                web.instances()
    finally:
        member.members[0].resume()


@pytest.mark.usefixtures("frequent_questions")
@pytest.mark.parametrize(("kind", "pattern"), [("blocking", "/services/web*"), ("asyncio", "/services/*")])
def test_an_application_may_have_no_permission_for_other_directories(kind: str, pattern: str, request) -> None:
    with Cluster(flags=["--bcrypt-cost=4"]) as cluster, cluster.client() as etcd:
        put(etcd, A)
        etcd.users.add("root", "secret")
        etcd.roles.add("reader")
        etcd.roles.grant("reader", pattern, read=True)
        etcd.users.add("ann", "secret", roles=["reader"])
        etcd.users.add("bob", "secret")
        ann = Client(cluster.endpoints, username="ann", password="secret")
        request.addfinalizer(ann.close)
        started_earlier = Following(ann.session, "/services", Directory("/services", read_instance), fallback="web")
        started_earlier.apply(ann.run(started_earlier.next()))
        started_earlier.close()
        etcd.auth.enable()
        with Client(cluster.endpoints, username="root", password="secret") as root:
            root.roles.revoke("guest", "/*", read=True, write=True)
        assert ann.run(started_earlier.next()), "it reconnects with the remaining permissions"
        started_earlier.close()
        with libraries(kind, cluster.endpoints, username="ann", password="secret") as library:
            web = library.discover("web")
            assert web.instances() == [A]
            wait_for_confirmation(web)
            web.close()
        with libraries(kind, cluster.endpoints, username="bob", password="secret") as library:
            web = library.discover("web")
            with pytest.raises(PermissionDenied):
                web.instances()
            with pytest.raises(PermissionDenied):
                next(web.changes())
            assert web.age == float("inf")
            web.close()


@pytest.fixture(params=["blocking", "asyncio"])
def kind(request: pytest.FixtureRequest) -> str:
    text: str = request.param
    return text


@pytest.mark.long
@pytest.mark.usefixtures("frequent_questions")
def test_the_copy_answers_while_the_cluster_is_away(kind: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(freshness, "ANSWER_SECONDS", 1.0)
    with Cluster(members=3) as cluster, cluster.client() as etcd, libraries(kind, cluster.endpoints) as library:
        put(etcd, A)
        web = library.discover("web")
        assert web.instances() == [A]
        cluster.leader.kill()
        wait_for_confirmation(web)
        for member in cluster.members:
            member.kill()
        wait_until_old(web)
        assert web.instances() == [A]
        cluster.start()
        put(etcd, B)
        eventually(lambda: web.instances() == [A, B], "change")
        wait_for_confirmation(web)
        for member in cluster.members:
            member.pause()
        wait_until_old(web)
        assert web.instances() == [A, B]
        for member in cluster.members:
            member.resume()
        wait_for_confirmation(web)
        web.close()


def test_a_store_that_has_lost_everything_is_read_again(kind: str) -> None:
    with Cluster() as cluster, cluster.client() as etcd, libraries(kind, cluster.endpoints) as library:
        put(etcd, A)
        with library.discover("web") as web:
            assert web.instances() == [A]
            cluster.members[0].kill()
            cluster.members[0].data_dir.rename(cluster.directory / "lost")
            cluster.start()
            put(etcd, B)
            eventually(lambda: web.instances() == [B], "new copy")


@pytest.fixture
def relay(member: Cluster) -> Iterator[Relay]:
    with Relay(member.endpoints[0]) as relay:
        yield relay


@pytest.mark.long
@pytest.mark.usefixtures("frequent_questions")
def test_a_silently_dead_connection_is_replaced(
    etcd: Client, kind: str, relay: Relay, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(freshness, "ANSWER_SECONDS", 1.0)
    put(etcd, A)
    with libraries(kind, [relay.url]) as library:
        library.client.get("/")
        library.client.session.endpoints.learn([])  # so that the client doesn't learn the member's own URL
        web = library.discover("web")
        assert web.instances() == [A]
        library.client.session.timeout = 1.0
        wait_for_confirmation(web)
        with relay.gate:
            relay.go_silent()
            put(etcd, B)
            wait_until_old(web)
        eventually(lambda: web.instances() == [A, B], "change over another connection")
        wait_for_confirmation(web)
        web.close()


@pytest.mark.long
@pytest.mark.usefixtures("frequent_questions")
def test_many_copies_ask_as_rarely_as_one(member: Cluster, library: Library) -> None:
    def questions() -> int:
        return int(member.members[0].ask("/v2/stats/store")["getsFail"])

    copies = [library.discover("web") for _ in range(50)]
    for copy in copies:
        copy.instances()
    begin, before = now(), questions()
    for _ in range(2):
        wait_for_confirmation(*copies)
    assert 0 < questions() - before < 4 + (now() - begin) / (ASK_SECONDS / 2)
    for copy in copies:
        copy.close()


def test_an_abandoned_copy_ends_its_threads(etcd: Client) -> None:
    def threads() -> set[threading.Thread]:
        return {thread for thread in threading.enumerate() if thread.name == "etcdpy.registry"}

    before = threads()  # threads of earlier tests may still be ending
    web = Discovery(etcd, "web")
    web.instances()
    assert {thread.daemon for thread in threads() - before} == {True}, "they must not delay the end of the program"
    del web
    gc.collect()
    eventually(lambda: threads() <= before, "end of the threads")


@pytest.mark.filterwarnings("ignore:This process.*fork:DeprecationWarning")  # since Python 3.12
def test_a_forked_process_has_its_own_copy(etcd: Client, monkeypatch) -> None:
    monkeypatch.setattr(discovery, "REFRESH_SECONDS", 60)
    with Discovery(etcd, "web", prefix="/elsewhere") as web, listening():
        assert web.instances() == []
        for name in ("web", "admin"):
            etcd.set(f"/elsewhere/{name}/a", "10.0.0.1:80")
        child = os.fork()
        if child == 0:
            os._exit(0 if web.instances() == [A] else 1)
        assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0


def test_an_abandoned_copy_ends_its_tasks(member: Cluster) -> None:
    async def scenario() -> None:
        async with member.async_client() as etcd:
            web = AsyncDiscovery(etcd, "web")
            await web.instances()
            assert len(asyncio.all_tasks()) > 1
            del web
            await until(lambda: len(asyncio.all_tasks()) == 1, "end of the tasks")

    asyncio.run(scenario())


def test_each_event_loop_gets_a_copy_of_its_own(etcd: Client, member: Cluster) -> None:
    client = member.async_client()
    web = AsyncDiscovery(client, "web")
    assert web.age == float("inf")
    put(etcd, A)

    async def first() -> None:
        await web.close()
        async with web:
            pass

    async def second() -> None:
        async with client, web:
            assert await web.instances() == [A]

    asyncio.run(first())
    asyncio.run(second())


def test_the_error_names_the_member_that_refuses_connections(kind: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(discovery, "FIRST_COPY_TIMEOUTS", 0.0)
    url = f"http://127.0.0.1:{free_port()}"
    with libraries(kind, [url]) as library, library.discover("web") as web:

        def reason() -> str:
            with pytest.raises(Unavailable) as raised:
                web.instances()
            return str(raised.value)

        eventually(lambda: url in reason(), "reason")


@pytest.mark.parametrize(("time", "least"), [(-1e12, 1e12), (0.0, float("inf"))])
def test_a_copy_is_as_old_as_its_oldest_directory(
    etcd: Client, monkeypatch: pytest.MonkeyPatch, time: float, least: float
) -> None:
    """The time 0 means that a directory was never read."""
    times = iter([now(), time, now(), now()])

    class Stopped(Following):
        current_at = 0.0

        def __init__(self, *arguments: Any, **options: Any) -> None:
            super().__init__(*arguments, **options)
            self.current_at = next(times)

        def next(self) -> NoReturn:
            raise ClientClosed("no requests")

    monkeypatch.setattr("etcdpy.registry.copy.Following", Stopped)
    with Discovery(etcd, "web") as web:
        assert web.age >= least


def test_no_watch_stays_open_after_the_end(member: Cluster, library: Library) -> None:
    def watches() -> int:
        return int(member.members[0].ask("/v2/stats/store")["watchers"])

    with library.discover("web") as web:
        web.instances()
        assert watches()
    eventually(lambda: not watches(), "end of the watches")


def test_a_retry_skips_the_instances_that_have_failed(etcd, library):
    put(etcd, A, B)
    with library.discover("web") as web:
        first_attempts = []
        for exclude in (A, "a", [replace(A, tags=["changed"])], iter({"a"})):
            first_attempts.append(web.choose(exclude=[]))
            assert web.choose(exclude=exclude) == B
        assert first_attempts.count(A) == 2, "retries don't disturb the rotation"
        assert web.choose("random", exclude={A, B}) is None
        with pytest.raises(TypeError, match="exclude 80: expected"):
            web.choose(exclude=80)


@pytest.mark.filterwarnings("ignore:This process.*fork:DeprecationWarning")  # since Python 3.12
def test_a_process_that_is_forked_during_an_outage_keeps_the_copy(etcd, member):
    put(etcd, A)
    with Discovery(etcd, "web") as web:
        assert web.instances() == [A]
        member.members[0].pause()
        try:
            if (child := os.fork()) == 0:
                try:
                    assert (web.choose(), next(web.changes()), web.age < 600) == (A, ("added", A), True)
                    os._exit(0)
                finally:
                    os._exit(1)
            assert os.waitpid(child, 0)[1] == 0
        finally:
            member.members[0].resume()


def test_an_inherited_copy_is_replaced_by_the_current_registry(etcd, member):
    async def later():
        async with client, web:
            changes = web.changes()
            assert [await anext(changes) for _ in range(3)] == [("added", A), ("added", B), ("removed", A)]

    put(etcd, A)
    web = AsyncDiscovery(client := member.async_client(), "web")
    assert asyncio.run(web.instances()) == [A]
    etcd.delete("/services/web/a")
    put(etcd, B)
    asyncio.run(later())


@pytest.mark.parametrize("rule", [{}, IMAGES, OLD, {"SERVICE_NAME": "shop-api"}])
def test_a_second_port_receives_no_calls_for_the_first(etcd, rule):
    def chosen(name):
        with Discovery(etcd, name) as service:
            return {(one.host, one.port) for one in (service.choose() for _ in range(6))}

    for host in (1, 2, 3):
        entries = on(host, f"shop-api-{host}", "shop-api", ports=(10000, 8000), **rule, **compose("shop", "api"))
        for key, value in entries.items():
            etcd.set(f"/services/{key}", value.replace("passing", "critical") if key.endswith("-3:8000") else value)
    assert chosen("shop-api") == {("h1", 8000), ("h2", 8000)}
    assert chosen("shop-api-10000") == {("h1", 10000), ("h2", 10000), ("h3", 10000)}


def test_closing_survives_a_thread_that_drops_its_stream_at_the_same_moment(etcd, monkeypatch):
    stream = Mock(spec=BlockingStream)
    reads = iter([stream])
    monkeypatch.setattr(discovery._SharedCopy, "_follow", lambda *_: None)
    monkeypatch.setattr(Following, "stream", property(lambda _: next(reads, None)))
    Discovery(etcd).close()
    stream.interrupt.assert_called_once()
