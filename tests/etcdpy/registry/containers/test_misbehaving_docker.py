"""Whole registrars with a real store, when Docker hangs or is silent, and after a registrar was killed."""

import asyncio
from dataclasses import replace

import pytest

from etcdpy.registry.formats import Formats
from etcdpy.registry.v3.layouts import place_in, v3_settings
from etcdpy.registry.v3.marks import set_v3_reason
from tests.etcdpy.registry.containers.test_hosts import LAYOUT, Site
from tests.support.waiting import until


@pytest.fixture
def site(member, etcd, tmp_path, monkeypatch):
    for name in ("POLL", "MISSED_EVENT", "PAUSE", "LATE_EVENT"):
        monkeypatch.setattr(f"etcdpy.registry.containers.daemon.{name}_SECONDS", 0.02)
    monkeypatch.setattr("etcdpy.registry.containers.registrar.AGAIN_SECONDS", 0.01)
    return Site(member, etcd, tmp_path)


@pytest.fixture
def store(member):
    with member.client_v3() as client:
        client.delete_prefix("/")
        client.delete_prefix("services/")
        yield client


def layout(formats):
    return replace(LAYOUT, v3=v3_settings(Formats.parse(formats), "/services", None, 600))


def start(docker, **addresses):
    for name, number in addresses.items():
        network = {"Ports": {"80/tcp": None}, "Networks": {"bridge": {"IPAddress": f"172.17.0.{number}"}}}
        docker.start(name, Config={"Image": name}, NetworkSettings=network)


def places(store):
    """The service and the last number of the address, for each v3 entry."""
    found = ((one.key.split("/")[-2], place_in(one.value)) for one in store.get_prefix(""))
    return sorted((name, int(place.removesuffix(":80").rpartition(".")[2])) for name, place in found if place)


@pytest.mark.parametrize(("formats", "address"), [("coredns", "10.0.0.1"), ("grpc", "10.0.0.2")])
def test_the_next_registrar_removes_the_v3_keys_that_are_outdated(site, store, formats, address):
    async def scenario():
        docker, options = await site.daemon(), {"layout": layout(formats), "internal": True}
        start(docker, db=2, moves=3, stays=4, disabled=5)
        async with site.registrar(docker, **options):
            [stays] = (one for one in store.get_prefix("") if "stays" in one.key)
        docker.states.pop("db")
        start(docker, cache=2, moves=6)
        set_v3_reason(store, options["layout"].v3.layout, "disabled", None, "repair")
        async with site.registrar(docker, address, **options):
            assert places(store) == [("cache", 2), ("moves", 6), ("stays", 4)]
            assert store.get(stays.key).create_revision == stays.create_revision

    site.run(scenario)


def test_a_registrar_without_containers_removes_its_v3_keys_but_not_those_of_a_copied_machine(site, store):
    async def scenario():
        own, copy, options = await site.daemon(), await site.daemon(), {"layout": layout("coredns"), "internal": True}
        start(own, db=2)
        start(copy, web=3)
        async with site.registrar(own, **options), site.registrar(copy, "10.0.0.2", **options):
            assert places(store) == [("db", 2), ("web", 3)]
        own.die("db")
        async with site.registrar(own, **options):
            assert places(store) == [("web", 3)]

    site.run(scenario)


def test_a_silent_stream_of_events_is_replaced(site):
    async def scenario():
        docker = await site.daemon()
        async with site.registrar(docker):
            await until(lambda: docker.is_followed, "subscription")
            docker.fall_silent()
            docker.start("a")
            await site.has("a")
            await until(lambda: docker.is_followed, "new subscription")

    site.run(scenario)


def test_a_container_whose_inspect_hangs_delays_no_other_and_keeps_its_entries(site, store, monkeypatch):
    monkeypatch.setattr("etcdpy.registry.containers.daemon.STRAGGLER_SECONDS", 0.05)
    monkeypatch.setattr("etcdpy.registry.containers.daemon.INSPECT_SECONDS", (600,))

    async def has(*names):
        await site.has(*names)
        await until(lambda: {name for name, _ in places(store)} == {*names}, f"v3 keys of {names}")

    async def scenario():
        docker, options = await site.daemon(), {"layout": layout("json,coredns"), "internal": True}
        start(docker, stuck=2, ended=3)
        async with site.registrar(docker, **options):
            await has("stuck", "ended")
            is_free = docker.hanging["/containers/stuck/json"] = asyncio.Event()
            docker.end()
            start(docker, reconnected=4)
            await has("stuck", "ended", "reconnected")
        docker.die("ended")
        start(docker, new=5)
        async with site.registrar(docker, **options):
            await has("stuck", "reconnected", "new")
            docker.die("stuck")
            await has("reconnected", "new")
        is_free.set()

    site.run(scenario)
