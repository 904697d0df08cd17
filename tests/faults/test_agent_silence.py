"""Only silence removes the instances of a host, and they follow it to a new address."""

import asyncio
from contextlib import asynccontextmanager
from unittest.mock import patch

import pytest

from etcdpy.agent.store import Store
from etcdpy.client import Unavailable
from tests.etcdpy.agent.test_running import services
from tests.support.agents import hosts as hosts
from tests.support.agents import new_address, soon
from tests.support.fake_docker import FakeDocker

ENTRY, TTL = "/services/a/plain:a:80", 3


@asynccontextmanager
async def with_container(hosts, monkeypatch):
    monkeypatch.setattr("etcdpy.agent.store.REPORT_TTL", TTL)
    monkeypatch.setattr("etcdpy.registry.entry.REFRESHES_PER_TTL", 0.1)  # so no regular refresh brings it back
    first = await hosts.first()
    monkeypatch.setenv("DOCKER_HOST", f"unix://{hosts.path}/other.sock")
    runner = await (fake := FakeDocker({"a": "running"})).serve(hosts.path / "other.sock")
    plain = await hosts.join("plain", first)
    try:
        await soon(lambda: services(first))
        monkeypatch.setenv("DOCKER_HOST", f"unix://{hosts.docker}")
        async with first.store() as store:
            yield first, plain, store
    finally:
        await plain.stop()
        fake.end()
        await runner.cleanup()


def test_the_instances_of_a_silent_host_go_and_are_back_with_its_first_report(hosts, monkeypatch):
    async def scenario():
        async with with_container(hosts, monkeypatch) as (_, _, store):
            index = (await store.v2.get(ENTRY)).index
            async with store.v2.watch(ENTRY, after=index, timeout=30) as watch:
                with patch.object(Store, "report", side_effect=Unavailable("cut off")):
                    assert (await anext(watch)).action == "compareAndDelete"
                assert (await anext(watch)).action == "create"

    hosts.run(scenario())


@pytest.mark.long
def test_an_outage_and_a_planned_stop_remove_nothing_and_a_move_leaves_no_old_address(hosts, monkeypatch, caplog):
    async def scenario():
        async with with_container(hosts, monkeypatch) as (first, plain, store):
            created = (await store.v2.get(ENTRY)).created_index
            await first.stop()
            await asyncio.sleep(2 * TTL)  # the length of the outage
            await first.start()
            for step, name in ((asyncio.sleep(0), "after-outage"), (plain.stop(), "after-stop")):
                await step
                await store.report(name, {})
                await first.until(lambda name=name: f"{name} has fallen silent" in caplog.text)
                assert (await store.v2.get(ENTRY, quorum=True)).created_index == created

            async def has_moved():
                return plain.state.address in (await store.v2.get(ENTRY)).value

            monkeypatch.setenv("DOCKER_HOST", f"unix://{hosts.path}/other.sock")
            await plain.start(address=new_address())
            await soon(has_moved)
            assert await services(first) == [ENTRY]

    hosts.run(scenario())
