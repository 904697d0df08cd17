"""A running agent: containers, renewal, changes of the members, and leaving."""

import asyncio
import shutil
from unittest.mock import patch

import pytest
from cryptography import x509

from etcdpy.agent import addresses, credentials
from etcdpy.agent.agent import leave_while_stopped
from etcdpy.agent.directory import Role
from etcdpy.agent.errors import AgentError
from etcdpy.client import KeyNotFound
from etcdpy.client.tls import make_context
from tests.support.agents import all_know, new_address, soon
from tests.support.fake_docker import FakeDocker


async def services(host):
    async with host.store() as client:
        try:
            return [node.key for node in (await client.v2.get("/services", recursive=True, quorum=True)).files()]
        except KeyNotFound:
            return []


def test_containers_are_registered_when_docker_starts_stay_over_a_restart_and_go_with_leave(hosts, monkeypatch):
    async def scenario():
        first = await hosts.first()
        docker = hosts.path / "other.sock"
        monkeypatch.setenv("DOCKER_HOST", f"unix://{docker}")
        host = await hosts.join("plain", first)

        async def says_why():
            return "Docker doesn't answer" in (await first.status()).hosts[1].notes[0]

        await soon(says_why)
        runner = await (fake := FakeDocker({"a": "running"})).serve(docker)
        try:
            await soon(lambda: services(first))
            await host.stop()
            assert await services(first) == ["/services/web/plain:a:80"]
            await host.start()
            await host.until(lambda: fake.is_followed)
            assert await host.command("leave") == "plain has left the cluster."
            assert (await host.task, host.files(), await services(first)) == (None, {}, [])
            assert [row.name for row in (await first.status()).hosts] == ["first"]
        finally:
            fake.end()
            await runner.cleanup()

    hosts.run(scenario())


async def shown_at(host, port, files):
    tls = make_context(host.directory.authority.certificate, *files)
    _, writer = await asyncio.open_connection(host.address, port, ssl=tls)
    shown = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
    writer.transport.abort()
    return x509.load_der_x509_certificate(shown)


def test_all_certificates_are_renewed_without_a_restart(hosts):
    async def scenario():
        first = await hosts.first()
        plain, server = await hosts.join("plain", first), first.server
        ports = (addresses.CLIENT_PORT, addresses.PEER_PORT, addresses.AGENT_PORT)
        before = [await shown_at(first, port, first.directory.peer) for port in ports]
        for host, days in ((first, 31), (plain, 31), (first, -10)):
            host.age_certificates(days, first)
            await host.until(lambda host=host: not credentials.is_due(host.certificate))
        after = [await shown_at(first, port, first.directory.peer) for port in ports]
        assert not any(map(credentials.is_due, after))
        assert not set(before) & set(after)
        assert first.server is server
        assert list(await plain.members()) == ["first"]

    hosts.run(scenario())


def test_a_running_plain_host_says_that_it_cannot_renew_and_goes_on(hosts, caplog):
    async def scenario():
        first = await hosts.first()
        plain = await hosts.join("plain", first)
        await first.stop()
        with patch("etcdpy.agent.problems.REMIND_SECONDS", 0):
            for days, words in ((31, "no agent responds"), (400, "this host's certificate expired")):
                plain.age_certificates(days, first)
                await plain.until(lambda words=words: f"can't renew the certificate: {words}" in caplog.text)
        plain.directory.client.certificate.unlink()
        await plain.until(lambda: "can't use the agent's files" in caplog.text)

    hosts.run(scenario())


def test_without_the_first_host_others_join_and_it_can_be_removed(hosts, caplog):
    async def scenario():
        first = await hosts.first()
        plain, token = await hosts.join("plain", first), await first.token()
        second, third = await asyncio.gather(*(hosts.join(name, first, member=True) for name in ("second", "third")))
        await plain.until(lambda: all_know([plain, second], [first, second, third]))
        assert (await plain.status())[1:4] == (3, True, 1)
        await first.stop()
        await plain.stop()
        await plain.start()
        await hosts.new("fourth").start(join=third.address, token=token)
        status = await plain.status()
        assert (status.may_fail, [row.name for row in status.hosts if row.role == "member" and not row.healthy]) == (
            0,
            ["first"],
        )
        with pytest.raises(AgentError, match="the cluster keeps this member"):
            await second.command("leave")
        for host, name, words in (
            (plain, "first", "has no member"),
            (second, "x", "no host named"),
            (second, "second", "is this host"),
        ):
            with pytest.raises(AgentError, match=words):
                await host.command("remove", name=name)
        await second.command("remove", name="first")
        await plain.until(lambda: all_know([plain], [second, third]) and "Two voters survive no failure" in caplog.text)
        await first.launch()
        with pytest.raises(AgentError, match="was removed from its cluster"):
            await first.task  # its --init begins no second cluster
        assert await leave_while_stopped(first.directory, force=False)
        assert first.files() == {}

    hosts.run(scenario())


def test_the_leader_of_two_voters_leaves_and_the_last_member_needs_force(hosts):
    async def scenario():
        first = await hosts.first()
        plain = hosts.new("plain")
        await plain.prepare(join=first.address, token=await first.token())
        second = await hosts.join("second", first, member=True)
        assert first.server.node.is_leader
        assert await first.command("leave") == "first has left the cluster."
        assert (await first.task, first.files(), list(await second.members())) == (None, {}, ["second"])
        await plain.start(join=second.address)  # it knows only the first one
        await plain.until(lambda: all_know([plain], [second]))
        with pytest.raises(AgentError, match="last member"):
            await second.command("leave")
        assert list(await plain.members()) == ["second"]
        await second.command("leave", force=True)
        with pytest.raises(AgentError, match="with --force"):
            await plain.command("leave")
        await plain.command("leave", force=True)
        assert (second.files(), plain.files()) == ({}, {})

    hosts.run(scenario())


def test_a_stopped_host_can_leave_although_the_quorum_needs_it(hosts):
    async def scenario():
        first, second = await hosts.members(2)
        await second.stop()
        assert await leave_while_stopped(second.directory, force=False) == "m1 has left the cluster."
        assert "no cluster" in await leave_while_stopped(second.directory, force=False)
        assert (second.files(), list(await first.members())) == ({}, ["first"])

    hosts.run(scenario())


def test_the_survivor_of_two_goes_on_alone_only_by_force(hosts):
    async def scenario():
        first, second = await hosts.members(2)
        async with second.store() as client:
            await client.v3.put("a", "1")
            await client.v3.get("a")
        await first.stop()
        with pytest.raises(AgentError, match="has no quorum"):
            await second.command("remove", name="first")
        await second.command("remove", name="first", force=True)
        async with second.store(second) as client:
            assert ([one.name for one in await client.members()], (await client.v3.get("a")).value) == (["m1"], b"1")

    hosts.run(scenario())


def test_a_member_comes_back_after_its_end_the_loss_of_its_data_and_a_move(hosts):
    async def scenario():
        first, second, third = await hosts.members(3)
        server, id = third.server, (await first.members())["m2"].id
        server.replica.ended.set()
        await third.until(lambda: third.server not in (None, server))

        await third.stop()
        third.address = new_address()
        await third.start(address=third.address)

        async def has_moved():
            return (await first.members())["m2"][::2] == (id, (addresses.peer_url(third.address),), False)

        await soon(has_moved)
        await third.until(lambda: all_know([first, third], [first, second, third]))

        async def is_new_voter():
            own = (await second.members()).get("first")
            return own is not None and own.id != id and not own.is_learner

        id = (await first.members())["first"].id
        await first.stop()
        shutil.rmtree(first.directory.data)
        await first.start()
        await soon(is_new_voter)

    hosts.run(scenario())


def test_a_plain_host_gets_a_member_with_a_token_and_loses_it_by_the_members_api(hosts):
    async def scenario():
        first = await hosts.first()
        host = await hosts.join("host", first)
        await host.stop()
        await host.start(token=await first.token(member=True))
        async with first.store(first) as client:
            await client.remove((await first.members())["host"])
        await host.until(lambda: host.state.role is Role.PLAIN)
        assert sorted(path.name for path in host.directory.pki.iterdir()) == ["ca.pem", "client-key.pem", "client.pem"]
        assert host.directory.removed_data.exists()
        await host.stop()
        assert (await host.prepare()).role is Role.PLAIN  # the same token adds no member again

    hosts.run(scenario())


def test_a_host_that_loses_its_address_moves_only_when_it_has_a_route(hosts):
    async def scenario():
        first = await hosts.first()
        host, routes = await hosts.join("plain", first), []
        await host.stop()
        await host.start(address=None)

        async def next_address(_):
            routes.append(None)
            return moved if len(routes) > 2 else None

        moved = new_address()
        with patch.object(addresses, "is_own", moved.__eq__), patch.object(addresses, "next_address", next_address):
            await host.until(lambda: host.state.address == moved)
            await host.until(lambda: moved in first.directory.roster.read_text())
            await host.stop()
            routes.clear()
            with patch.object(addresses, "is_own", lambda _: False), pytest.raises(AgentError, match="network up"):
                await host.prepare()

    hosts.run(scenario())
