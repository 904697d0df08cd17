"""An application keeps to its prefix on every route, and whatever happens to the cluster's users."""

import asyncio
import http.client
import shutil
import ssl
from contextlib import closing
from urllib.parse import urlsplit

import pytest

from etcdpy.agent.addresses import client_url, peer_url
from etcdpy.agent.applications.files import files_of
from etcdpy.agent.errors import AgentError
from etcdpy.agent.protocol import calls
from etcdpy.agent.trust import credentials
from etcdpy.agent.trust.entries import read_entries
from etcdpy.agent.trust.grants import Grant
from etcdpy.base.protocol.methods import METHODS, Who
from etcdpy.client import EtcdError
from tests.faults.test_agent_apps import app, are_denied, clients
from tests.support.agents import ask, is_served, refusal, soon
from tests.support.agents import hosts as hosts

CLOSED = 0


def connection(host, at=None):
    """One of the application `shop` on this host, which stays open between requests."""
    authority, files = files_of(host.directory, "shop")
    tls = ssl.create_default_context(cafile=authority)
    tls.load_cert_chain(*files)
    return closing(
        http.client.HTTPSConnection(urlsplit(client_url((at or host).address)).netloc, context=tls, timeout=30)
    )


async def send(link, line, body=None):
    def exchange():
        try:
            link.request(*line.split(), body)
            response = link.getresponse()
            return response.status, response.read().decode(errors="replace")
        except (ConnectionError, ssl.SSLError):
            link.close()
            return CLOSED, ""

    return await asyncio.to_thread(exchange)


@pytest.mark.long
def test_no_route_gives_an_application_other_keys_even_if_guests_have_them(hosts):
    async def scenario():
        first = await hosts.first()
        async with first.store() as store:
            await store.v2.users.add("root", "secret")
            await store.v2.auth.enable()  # the role guest gets all keys
            added = await app(first, "add shop --prefix /shop/")
            await store.v2.set("/a", "hidden")
            lease = (await store.v3.call("Lease.LeaseGrant", TTL=600))["ID"]
            await store.v3.put("/a", "hidden", lease=lease)
        assert not await is_served(peer_url(first.address), *files_of(first.directory, "shop"))
        async with clients(added) as (_, new):
            async with new.lock("/shop/lock"):
                own = (await new.call("Lease.LeaseGrant", TTL=600))["ID"]
            of_root = [one for one in METHODS if one.who is Who.ROOT and not one.streams_responses]
            await are_denied(*(new.call(one.path.rpartition(".")[2].replace("/", ".")) for one in of_root))
            await are_denied(
                new.call("Lease.LeaseRevoke", ID=lease),
                new.call("Lease.LeaseTimeToLive", ID=lease, keys=True),
                new.call("Lease.LeaseLeases"),
                new.put("/shop/a", "", lease=lease),
                new.call("Lock.Lock", name=b"/a", lease=own),
                new.call("Lock.Unlock", key=b"/a"),
                new.call("Election.Leader", name=b"/a"),
                new.snapshot(hosts.path / "a.db"),
                anext(aiter(new.watch("/a"))),
            )
        with connection(first) as link:
            for line in (
                *("POST /snapshot", "GET /debug/vars", "PUT /config/local/log", "GET /v2/auth/users"),
                *("GET /v2/keys/a?wait=true", "GET /ui/clients", "GET /ui/sizes", "GET /ui/v3/sizes"),
            ):
                assert (await send(link, line))[0] == 401, line
            assert (await send(link, "POST /v3/kv/range", '{"key": "L2E="}'))[0] == 400
            for login in ("v2,v3", "v2", "v3", ""):
                for page in ("search", "v3/keys", "v3/search", "v3/revisions", "v3/leases"):
                    status, text = await send(link, f"GET /ui/{page}?key=/a&text=hid&login={login}")
                    assert (status != CLOSED, "hidden" in text) == (True, False), (page, login)
                assert (await send(link, f"GET /ui/value?key=/a&login={login}"))[0] == 401

    hosts.run(scenario())


@pytest.mark.long
def test_an_odd_name_or_prefix_gives_no_more(hosts):
    async def scenario():
        first = await hosts.first()
        for name, prefix in (("root", "/é%2f?#/"), ("host-first", "/[a-z]+/"), ("guest", "/a"), ("peer", "/_a/b/")):
            async with clients(await app(first, f"add {name} --prefix {prefix}")) as (old, new):
                await old.set(f"{prefix}1", "1")
                await new.put(f"{prefix}1", "1")
                await are_denied(old.get("/b/1"), new.get("/b/1"), old.users.list(), new.call("Auth.UserList"))
            await app(first, f"remove {name}")
        for prefix in ("/", "/_", "/*", "shop", "/a/../", "//", "/_agent/a"):
            await app(first, f"add shop --prefix {prefix}", 1)
        async with first.store() as store:
            assert [user.name for user in await store.v2.users.list()] == ["host-first", "root"]

    hosts.run(scenario())


def test_users_can_be_disabled_only_after_the_last_application(hosts):
    async def scenario():
        first = await hosts.first()
        await app(first, "add shop --prefix /shop/")
        async with first.store() as store:
            for disable in (store.v2.auth.disable, lambda: store.v3.call("Auth.AuthDisable")):
                with pytest.raises(EtcdError, match="agent app remove shop"):
                    await disable()
            await app(first, "remove shop")
            await store.v2.auth.disable()
            await store.v3.call("Auth.AuthDisable")

    hosts.run(scenario())


@pytest.mark.long
def test_a_removed_application_gains_nothing_when_users_are_disabled(hosts):
    async def scenario():
        first = await hosts.first()
        await app(first, "add shop --prefix /shop/")
        with connection(first) as link:
            assert (await send(link, "PUT /v2/keys/shop/a"))[0] == 201
            await app(first, "remove shop")
            async with first.store() as store:
                await store.v2.auth.disable()
            assert (await send(link, "PUT /v2/keys/a"))[0] == CLOSED

    hosts.run(scenario())


@pytest.mark.long
def test_a_member_that_has_missed_the_first_application_refuses_it(hosts):
    async def scenario():
        first, second, third = await hosts.members(3)
        await third.stop()
        await app(first, "add shop --prefix /shop/")
        await asyncio.gather(first.stop(), second.stop())
        await (await third.launch()).until(lambda: third.server)
        with connection(first, third) as link:
            assert (await send(link, "POST /snapshot"))[0] == CLOSED
        await first.launch()
        await soon(lambda: is_served(client_url(third.address), *files_of(first.directory, "shop")))

    hosts.run(scenario())


@pytest.mark.long
@pytest.mark.parametrize("missed", ["the removal", "the application", "the removal of its host"])
def test_an_agent_that_is_cut_off_brings_no_removed_user_back(hosts, monkeypatch, missed):
    async def no_responses(*_):
        return {}

    async def scenario():
        first, second = await hosts.members(2)
        await soon(second.is_ready)
        owner = await hosts.join("plain", first) if "host" in missed else second
        if missed == "the application":
            monkeypatch.setattr(calls, "ask_all", no_responses)
        await app(owner, "add shop --prefix /shop/")
        kept = shutil.copytree(owner.directory.apps / "shop", hosts.path / "kept")
        monkeypatch.setattr(calls, "ask_all", no_responses)
        await (first.command("remove_app", name="shop") if owner is second else first.command("remove", name="plain"))
        await app(second, "add blog --prefix /blog/")  # this agent now compares all users with its roster
        async with first.store() as store:
            users = (await store.v3.call("Auth.UserList"))["users"]
        assert [user for user in users if "shop" in user or "plain" in user] == []
        files = kept / "client.pem", kept / "client-key.pem"
        assert not await is_served(client_url(second.address), kept / "ca.pem", files)
        grants = [one for one in read_entries(second.directory.roster) if isinstance(one, Grant)]
        assert [one.name for one in grants if one.is_removed] == ["shop"]

    hosts.run(scenario())


@pytest.mark.long
@pytest.mark.parametrize("api", ["v2", "v3"])
def test_a_plain_token_makes_no_host_an_administrator(hosts, api):
    async def scenario():
        first = await hosts.first()
        await app(first, "add shop --prefix /shop/")
        async with first.store() as store:
            await store.v2.users.add("host-prepared", "secret", roles=["agent-hosts"])
            if api == "v2":
                await store.v2.users.add("host-admin", "secret", roles=["root"])
            else:
                await store.v3.call("Auth.UserAdd", name="host-admin", password="secret")
                await store.v3.call("Auth.UserGrantRole", user="host-admin", role="root")
        line = await refusal(host := hosts.new("admin"), join=first.address, token=await first.token())
        assert "host-admin has the role root" in line
        await host.prepare(name="prepared")

    hosts.run(scenario())


@pytest.mark.long
@pytest.mark.parametrize("attempt", ["list", "revoke"])
def test_an_application_finds_no_lease_of_others_and_a_reader_revokes_none(hosts, attempt):
    async def scenario():
        first = await hosts.first()
        added = [await app(first, f"add {words} --prefix /shop/") for words in ("shop", "viewer --read-only")]
        async with first.store() as store, clients(added[0]) as (_, shop), clients(added[1]) as (_, viewer):
            foreign, own = [(await one.call("Lease.LeaseGrant", TTL=600))["ID"] for one in (store.v3, shop)]
            await shop.put("/shop/a", "", lease=own)
            if attempt == "list":
                assert (await shop.call("Lease.LeaseLeases"))["leases"] == [{"ID": own}]
                assert len((await store.v3.call("Lease.LeaseLeases"))["leases"]) == 2
                with connection(first) as link:
                    _, text = await send(link, "GET /ui/v3/leases?login=v3")
                assert f"{foreign:x}" not in text
            else:
                await shop.delete("/shop/a")  # the viewer has seen the lease's id in this key
                await are_denied(viewer.call("Lease.LeaseRevoke", ID=own))
                await shop.call("Lease.LeaseRevoke", ID=own)

    hosts.run(scenario())


@pytest.mark.long
def test_the_operators_user_of_v3_outlives_the_host_with_its_name(hosts):
    async def scenario():
        first = await hosts.first()
        await (await hosts.join("plain", first)).stop()
        async with first.store() as store:
            await store.v3.call("Auth.UserAdd", name="host-plain", password="secret")
            await store.v3.call("Auth.RoleAdd", name="few")
            await store.v3.call("Auth.UserGrantRole", user="host-plain", role="few")
            await app(first, "add shop --prefix /shop/")
            await first.command("remove", name="plain")
            assert (await store.v3.call("Auth.UserGet", name="host-plain"))["roles"] == ["few"]

    hosts.run(scenario())


@pytest.mark.long
def test_a_link_in_the_mounted_folder_gives_no_key_of_the_host(hosts):
    async def scenario():
        first = await hosts.first()
        await app(first, "add shop --prefix /shop/")
        key = files_of(first.directory, "shop")[1].key
        key.unlink()
        key.symlink_to(first.directory.authority.key)
        await app(first, "add shop --prefix /shop/")
        is_copied = key.read_bytes() == first.directory.authority.key.read_bytes()
        assert not is_copied

    hosts.run(scenario())


@pytest.mark.long
def test_no_other_host_changes_a_grant_or_an_address(hosts):
    async def scenario():
        first = await hosts.first()
        plain = await hosts.join("plain", first)
        await app(first, "add shop --prefix /shop/")
        rows = {row.name: row for row in read_entries(first.directory.roster)}
        moved = [[rows["first"].id, 0, 9, "first", plain.address], [rows["shop"].id, 0, 9, "app:shop", plain.address]]
        with pytest.raises(AgentError, match="may not"):
            await ask(plain, first, call="exchange", hosts=moved)
        await ask(plain, first, call="hosts", address=plain.address, name="first", id=rows["first"].id)
        # An agent of 0.6.0 takes an application for a host, and lets it set its address.
        await ask(first, first, call="exchange", hosts=moved[1:])
        assert {*read_entries(first.directory.roster)} == {*rows.values()}

    hosts.run(scenario())


@pytest.mark.long
def test_a_host_of_0_6_0_joins_a_cluster_with_applications_only_without_a_member(hosts):
    async def scenario():
        first, key = await hosts.first(), credentials.signing_request(credentials.new_key())
        await app(first, "add shop --prefix /shop/")
        request = {"call": "join", "name": "old", "address": hosts.new("old").address, "key": key}
        with pytest.raises(AgentError, match=r"need version 0\.7\.0"):
            await ask(first, first, **request, token=(await first.token(member=True)).text)
        assert await ask(first, first, **request, token=(await first.token()).text)

    hosts.run(scenario())
