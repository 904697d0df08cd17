"""A host with a member, whose own files can't be written."""

import errno
import os
import stat
from unittest.mock import patch

from etcdpy.agent import directory
from etcdpy.agent.directory import Role
from tests.support.agents import hosts as hosts


def full_disk_at(host):
    def sync(descriptor):
        is_there = os.readlink(f"/proc/self/fd/{descriptor}").startswith(f"{host.directory.path}/")
        if is_there and stat.S_ISREG(os.fstat(descriptor).st_mode):
            raise OSError(errno.ENOSPC, "No space left on device")

    return patch.object(directory, "sync", sync)


def test_it_starts_with_a_due_certificate_and_leaves(hosts):
    async def scenario():
        first, second = await hosts.members(2)
        await second.stop()
        second.age_certificates(31, first)
        with full_disk_at(second):
            await second.start()
            await hosts.new("plain").prepare(join=first.address, token=await first.token())  # news for its roster
            assert await second.command("leave") == "m1 has left the cluster."
            assert (await second.task, second.files()) == (None, {})
        assert list(await first.members()) == ["first"]

    hosts.run(scenario())


def test_it_survives_the_removal_of_its_member_and_becomes_plain_when_there_is_room(hosts, caplog):
    async def scenario():
        first, second = await hosts.members(2)
        with full_disk_at(second):
            async with first.store(first) as store:
                await store.remove((await first.members())["m1"])
            await second.until(lambda: "can't become a plain host" in caplog.text)
        await second.until(lambda: second.state.role is Role.PLAIN and not second.directory.authority.key.exists())

    hosts.run(scenario())
