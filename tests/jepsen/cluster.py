"""The cluster of a run, as the faults need it."""

from __future__ import annotations

import asyncio
import itertools
import os
import random
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from subprocess import TimeoutExpired
from typing import Final

from etcdpy.testing import cluster as testing
from tests.jepsen.connection import Connection, Refused, Unknown
from tests.support import cluster as support
from tests.support.cluster import Member
from tests.support.loop_disk import LoopDisk, loop_disks
from tests.support.named_hosts import NamedMember, NamedNetwork

DISK_MEBIBYTES: Final = 256
FLAGS: Final = ("--snapshot-count=100",)
"""So members make many snapshots, restart from them, and send them to each other."""
END_SECONDS: Final = 30.0
STOP_SECONDS: Final = 15.0
NOTICE_SECONDS: Final = 30.0
PAUSE_SECONDS: Final = 0.05
LARGE: Final = "v" * 100_000
"""A member's log has several MB of space ahead."""


class Cluster(support.Cluster):
    """With `disks=True`, the data of each member is on a disk of its own. With `hosts=True`, each member is
    on a host of `named_network`, and has the name of that host in its peer URL. Both need root."""

    disks: Mapping[str, LoopDisk]
    """By the member's name."""

    def __init__(self, members: int, *, toxiproxy: bool = False, disks: bool = False, hosts: bool = False) -> None:
        super().__init__(members, start=False, toxiproxy=toxiproxy, flags=FLAGS)
        if hosts:
            self._move_to_hosts()
        for member in self.members:
            member.forks = False  # only its parent can wait until it is paused
        places = [member.data_dir for member in self.members] if disks else []
        mounted = self._resources.enter_context(loop_disks(places, DISK_MEBIBYTES))
        self.disks = {disk.mount_point.name: disk for disk in mounted}

    def _move_to_hosts(self) -> None:
        """The client URLs have addresses, because the clients run beside the tests, where nobody knows the names."""
        self.named_network = self._resources.enter_context(NamedNetwork())
        self.members = tuple(
            NamedMember(member.name, self.directory, self.named_network.add_host(member.name), None, None)
            for member in self.members
        )
        for member in self.members:
            flags = [*member.flags_among(self.members), f"--advertise-client-urls={member.endpoint}"]
            member.command = [*testing.PROGRAM, *flags, *testing.QUICK, *FLAGS]

    def __exit__(self, *failure: object) -> None:
        """A traceback in a log is a verdict here, and no exception."""
        testing.Cluster.__exit__(self)

    def at_end(self, undo: Callable[[], object]) -> None:
        """Calls it when the members are gone."""
        self._resources.callback(undo)

    async def wait_for_all(self) -> None:
        """An earlier fault may have left a member that is still starting or joining. A learner is healthy, too, but
        until all members know that it votes, the loss of another one's data would cost the quorum for good."""
        for wait in (support.wait_until_joined, Member.wait_until_healthy):
            for member in self.members:
                with suppress(RuntimeError, TimeoutError):  # a partition may be in force
                    await asyncio.to_thread(wait, member)

    async def draw_victims(self, draw: random.Random) -> Sequence[Member]:
        """Any member, the leader, or all members."""
        kind = draw.choice(("any", "leader", "all"))
        if kind == "all":
            return self.members
        return [await self.leader_or_any(draw) if kind == "leader" else draw.choice(self.members)]

    async def leader_or_any(self, draw: random.Random) -> Member:
        """Another one than the leader only if there is no leader now."""
        leader = await asyncio.to_thread(self._find_leader)
        return next((member for member in self.members if member is leader), draw.choice(self.members))

    async def write_until(self, is_noticed: Callable[[], bool]) -> bool:
        """Writes large values until the members have noticed a fault of their disks. Returns whether they have."""
        connections = [Connection(member.address, member.port) for member in self.members]
        deadline = time.monotonic() + NOTICE_SECONDS
        for connection in itertools.cycle(connections):
            if is_noticed() or time.monotonic() > deadline:
                break
            try:
                await connection.ask("PUT", "/v2/keys/disk", {"value": LARGE})
            except (Refused, Unknown):
                await asyncio.sleep(PAUSE_SECONDS)
        for connection in connections:
            connection.close()
        return is_noticed()

    async def reboot(self, member: Member) -> None:
        """Mounts the member's disk again, as after a power cut, and starts the member."""
        member.kill()
        disk = self.disks[member.name]
        await asyncio.to_thread(disk.unmount)
        await asyncio.to_thread(disk.mount)
        member.start()


def pause(member: Member) -> bool:
    """Returns when it stands still. False if its process has ended."""
    with suppress(ProcessLookupError, ChildProcessError):
        member.pause()
        state = os.waitid(os.P_PID, member.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        return state is not None and state.si_code == os.CLD_STOPPED
    return False


def resume(member: Member) -> None:
    with suppress(ProcessLookupError):
        member.resume()


async def stop(member: Member) -> bool:
    """Whether it has ended in order after SIGTERM. Otherwise, it is killed."""
    try:
        async with asyncio.timeout(STOP_SECONDS):
            return await asyncio.to_thread(member.stop) == 0
    except TimeoutError:
        member.kill()
        return False


async def ends(member: Member) -> bool:
    """Whether its process ends by itself soon."""
    try:
        await asyncio.to_thread(member.wait, END_SECONDS)
    except TimeoutExpired:
        return False
    return True
