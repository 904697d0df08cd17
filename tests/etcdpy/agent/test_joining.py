"""The start of a host: what is refused, and what goes on after a crash."""

import asyncio
import itertools
import socket
import stat
from dataclasses import replace
from unittest.mock import patch

import pytest

from etcdpy.agent import addresses, credentials, directory, starting
from etcdpy.agent.agent_port import AgentPort
from etcdpy.agent.directory import Role
from etcdpy.agent.roster import read_hosts
from etcdpy.pki.files import read_pair
from tests.support.agents import new_address, refusal


def test_a_mistake_gets_one_line_with_the_cure_and_changes_nothing(hosts, caplog):
    async def scenario():
        first = await hosts.first()
        rotated = await first.token()
        plain, member = await first.token(rotate=True), await first.token(member=True)
        roster, busy, respond = first.directory.roster.read_bytes(), new_address(), AgentPort.respond
        cases = {
            "Give --init": {"join": None},
            "--token or ETCDPY_TOKEN": {"token": None},
            "the token is wrong": {"token": replace(plain, secret="0" * 32)},
            "`token --rotate` has ended it": {"token": rotated},
            "the token expired": {"token": await first.token(ttl=-5)},
            "so it was not sent": {"token": replace(plain, authority="0" * 64)},
            "Check that --join names a host with a member": {"join": new_address()},
            "this host doesn't have it": {"address": "192.0.2.1"},
            "Choose another --name": {"name": "FIRST"},
            "Stop the program that uses this port": {"token": member, "address": busy},
        }
        with socket.create_server((busy, addresses.PEER_PORT)):
            for cure, flags in cases.items():
                host = hosts.new("new")
                assert cure in await refusal(host, **{"join": first.address, "token": plain} | flags)
                assert not host.directory.path.exists()
        host = hosts.new("new")
        with patch.object(addresses, "require_free"):
            assert "remove first" in await refusal(host, join=first.address, token=member, address=first.address)

        async def an_hour_ahead(port, request, caller):
            assert request == {"call": "hello"}
            return await respond(port, request, caller) | {"time": credentials.now().timestamp() + 3600}

        async def a_stranger(*_):
            return {"error": "\x1b"}

        for handler, cure in ((an_hour_ahead, "behind that of"), (a_stranger, "is no agent")):
            await first.stop()
            with patch.object(AgentPort, "respond", handler):
                await first.start()
                assert cure in await refusal(host, join=first.address, token=plain, address=host.address)
        assert (first.directory.roster.read_bytes(), list(await first.members())) == (roster, ["first"])
        assert plain.secret not in caplog.text

    hosts.run(scenario())


def test_a_directory_is_used_only_as_what_it_is(hosts):
    async def scenario():
        host, other = hosts.new("a"), hosts.new("b")
        await host.prepare(init=True)
        files = host.files()
        assert {stat.S_IMODE(path.stat().st_mode) for path in files} == {0o600}
        assert {stat.S_IMODE(path.parent.stat().st_mode) for path in files} == {0o700}
        assert (await host.prepare(name=None, address=None)).address == host.address
        assert "belongs to a" in await refusal(host, name="b")
        token = starting.Token(False, "0" * 64, 1, "0" * 32)
        assert "another cluster" in await refusal(host, name="a", join=other.address, token=token)
        with host.directory.locked():
            assert "another agent" in await refusal(host)
        assert host.files() == files
        host.directory.state.write_text("{")
        assert "is damaged" in await refusal(host)
        other.directory.data.mkdir(parents=True)
        assert "Choose another --dir" in await refusal(other, init=True)
        with patch("socket.gethostname", lambda: "a b"):
            assert "with --name" in await refusal(hosts.new("c"), init=True, name=None)

    hosts.run(scenario())


def test_only_an_empty_directory_gets_another_mode(hosts):
    async def scenario():
        for files, mode in (([], 0o700), (["notes"], 0o755)):
            path = (host := hosts.new("a")).directory.path
            path.mkdir()
            path.chmod(0o755)
            for name in files:
                (path / name).touch()
            await host.prepare(init=True)
            assert stat.S_IMODE(path.stat().st_mode) == mode

    hosts.run(scenario())


class Killed(BaseException):
    pass


@pytest.mark.parametrize("kind", ["init", "member"])
def test_a_start_that_is_killed_at_any_write_goes_on(hosts, kind):
    async def scenario():
        flags = {"init": True}
        if kind != "init":
            first = await hosts.first()
            flags = {"join": first.address, "token": await first.token(member=True)}
        for writes in itertools.count():
            host, left, task = hosts.new(f"h{writes}"), iter(range(writes)), asyncio.current_task()

            def sync(_, left=left, task=task):
                if asyncio.current_task() is task and next(left, None) is None:
                    raise Killed

            try:
                with patch.object(directory, "sync", sync):
                    await host.prepare(**flags)
                break
            except Killed:
                state = await host.prepare()
            assert state.role == (Role.FOUNDER if kind == "init" else Role.LEARNER)
            assert starting.why_unusable(host.directory) == ""
            assert read_pair(host.directory.authority)
            if kind != "init":
                ids = [one.id for one in read_hosts(first.directory.roster) if one.name == host.name]
                assert ids == [credentials.host_id(host.certificate.public_key())]
        assert writes > 8

    hosts.run(scenario())


def test_the_container_that_has_left_does_not_join_again(hosts):
    async def scenario():
        host = hosts.new("a")
        host.directory.path.mkdir()
        with patch.object(starting, "_container", lambda: b"1"):
            starting.mark_container(host.directory)
            assert "Remove this container" in await refusal(host, init=True)
        with patch.object(starting, "_container", lambda: b"2"):
            assert (await host.prepare()).role is Role.FOUNDER

    hosts.run(scenario())
