"""The faults. There is one method for each kind in `plan.FAULTS`. Each fault has its own random numbers."""

from __future__ import annotations

import copy
import errno
from random import Random
from typing import TYPE_CHECKING

from cluster.storage.snapshot_files import SnapshotName
from raft.messages import ConfChangeType, Message, MessageType
from tests.support.disk import SimDisk

from .invariants import Checkpoints
from .member import DOWN, RUNNING, SimMember
from .plan import MILLISECOND, SECOND, Fault

if TYPE_CHECKING:
    from .world import World

DISK_CALLS_AHEAD = 40
FAST_PPM = 250_000


class Faults:
    def __init__(self, world: World) -> None:
        self._world = world
        self._doomed_snapshots: set[SimMember] = set()
        self._stranding = 0, Random(0)
        self._stranded: list[tuple[int, int]] = []
        self._fast: tuple[SimMember, int] | None = None  # with its usual rate
        self.had_fast_clock = False

    def strike(self, fault: Fault) -> None:
        getattr(self, f"_{fault.kind}")(Random(f"{self._world.seed}/fault/{fault.number}"))

    def fails_snapshot(self, member: SimMember) -> bool:
        doomed = member in self._doomed_snapshots
        self._doomed_snapshots.discard(member)
        return doomed

    # Choosing a member

    def _running(self, random: Random) -> SimMember | None:
        running = self._world.running()
        return random.choice(running) if running else None

    def _leader(self, random: Random) -> SimMember | None:
        leaders = self._world.leaders()
        return random.choice(leaders) if leaders else self._running(random)

    # Processes and machines

    def _stop(self, member: SimMember, random: Random, *, power: bool) -> None:
        self._world.trace(f"{'power' if power else 'process'} of {member} ends")
        member.crash(power=power)
        self._world.start_later(member, random.choice((200, 3000, 8000)) * MILLISECOND)

    def _kill(self, random: Random) -> None:
        if member := self._running(random):
            self._stop(member, random, power=False)

    def _power_cut(self, random: Random) -> None:
        if member := (self._leader if random.random() < 0.5 else self._running)(random):
            self._stop(member, random, power=True)

    def _power_cut_all(self, random: Random) -> None:
        for member in self._world.running():
            self._stop(member, random, power=True)

    def _crash_in_call(self, random: Random) -> None:
        if member := (self._leader if random.random() < 0.4 else self._running)(random):
            member.disk.crash_in = random.randrange(DISK_CALLS_AHEAD)

    def _pause(self, random: Random) -> None:
        if member := self._running(random):
            self._pause_member(member, random)

    def _pause_leader(self, random: Random) -> None:
        if member := self._leader(random):
            self._pause_member(member, random)

    def _pause_member(self, member: SimMember, random: Random) -> None:
        member.paused_until = self._world.now + random.choice((100, 1500, 4000)) * MILLISECOND
        self._world.trace(f"{member} is paused until {member.paused_until}")

    def _wall_jump(self, random: Random) -> None:
        if member := self._running(random):
            member.clock.wall_offset_ns += random.randint(-60 * SECOND, 60 * SECOND)

    def _fast_clock(self, random: Random) -> None:
        """A follower's clock runs fast while it is cut off. When it is back, the leader is killed. Only one clock is
        fast at a time, and never that of a leader."""
        world = self._world
        followers = [member for member in world.running() if not member.is_leader]
        if self._fast is not None or not followers or any(len(each.raw.conf_state.voters) < 3 for each in followers):
            return
        member = random.choice(followers)
        self._fast = member, member.clock.rate_ppm
        self.had_fast_clock = True
        member.clock.set_rate(FAST_PPM, world.now)
        world.trace(f"the clock of {member} runs fast")
        others = [other for other in world.members if other != member.id]
        links = [(a, member.id) for a in others] + [(member.id, a) for a in others]
        for link in links:
            world.network.cut_link(*link)

        def come_back() -> None:
            for leader in world.leaders() if world.healing_since is None else ():
                self._stop(leader, random, power=False)
            for link in links:
                world.network.restore_link(*link)
            world.after(3 * SECOND, "clock", None, self._end_fast_clock, member)

        world.after(random.choice((1, 3)) * SECOND, "links up", None, come_back)

    def _end_fast_clock(self, member: SimMember) -> None:
        if self._fast is not None and self._fast[0] is member:
            member.clock.set_rate(self._fast[1], self._world.now)
            self._fast = None

    def _fail_snapshot(self, random: Random) -> None:
        if member := self._running(random):
            self._doomed_snapshots.add(member)

    # The network

    def _cut_for_a_while(self, links: list[tuple[int, int]], random: Random) -> None:
        network, duration = self._world.network, random.choice((300, 1500, 5000)) * MILLISECOND
        for link in links:
            network.cut_link(*link)

        def restore() -> None:
            for link in links:
                network.restore_link(*link)

        self._world.after(duration, "links up", None, restore)

    def _split(self, random: Random) -> None:
        members = list(self._world.members)
        side = {member for member in members if random.random() < 0.5}
        across = [(a, b) for a in members for b in members if (a in side) != (b in side)]
        self._cut_for_a_while(across, random)

    def _isolate_leader(self, random: Random) -> None:
        if leader := self._leader(random):
            others = [member for member in self._world.members if member != leader.id]
            self._cut_for_a_while([(a, leader.id) for a in others] + [(leader.id, a) for a in others], random)

    def _strand_leaders(self, random: Random) -> None:
        """Disconnects each new leader soon after its election, and connects the previous one again. So their logs
        differ, and old entries return with new leaders (Raft paper, figure 8)."""
        self._stranding = random.choice((2, 3, 5)), random
        if leader := self._leader(random):
            self._strand(leader, random)

    def elected(self, leader: SimMember) -> None:
        self._end_fast_clock(leader)
        rounds, random = self._stranding
        if rounds > 0:
            self._stranding = rounds - 1, random
            delay = random.choice((0, 0, random.randrange(20), random.randrange(300))) * MILLISECOND
            self._world.after(1 + delay, "strand", None, self._strand, leader, random)

    def _strand(self, leader: SimMember, random: Random) -> None:
        if self._world.healing_since is not None:
            return
        network = self._world.network
        for link in self._stranded:
            network.restore_link(*link)
        others = [member for member in self._world.members if member != leader.id]
        self._stranded = [(a, leader.id) for a in others] + [(leader.id, a) for a in others]
        for link in self._stranded:
            network.cut_link(*link)
        self._world.after(5 * SECOND, "links up", None, self._end_stranding, self._stranded)

    def _end_stranding(self, links: list[tuple[int, int]]) -> None:
        if links is self._stranded:
            self._stranding, self._stranded = (0, self._stranding[1]), []
            for link in links:
                self._world.network.restore_link(*link)

    def _one_way(self, random: Random) -> None:
        """Interrupts all links to a member, or all links from it, or one direction of a single link."""
        member = (self._leader if random.random() < 0.5 else self._running)(random)
        others = [other for other in self._world.members if member is not None and other != member.id]
        if member is None or not others:
            return
        if random.random() < 0.5:
            others = [random.choice(others)]
        deaf = random.random() < 0.5
        self._cut_for_a_while([(a, member.id) if deaf else (member.id, a) for a in others], random)

    def _lossy(self, random: Random) -> None:
        self._set_for_a_while("loss", random.choice((0.05, 0.2, 0.5)), self._world.plan.loss, random)

    def _duplicating(self, random: Random) -> None:
        self._set_for_a_while("duplication", 0.5, self._world.plan.duplication, random)

    def _slow_network(self, random: Random) -> None:
        low, high = self._world.plan.delay_ns
        self._set_for_a_while("delay_ns", (low, high * random.choice((10, 40))), (low, high), random)

    def _set_for_a_while(self, name: str, value: object, usual: object, random: Random) -> None:
        setattr(self._world.network, name, value)
        duration = random.choice((500, 3000)) * MILLISECOND
        self._world.after(duration, "network", None, self._set_back, name, usual)

    def _set_back(self, name: str, usual: object) -> None:
        if self._world.healing_since is None:
            setattr(self._world.network, name, usual)

    def _heal(self, random: Random) -> None:
        self._world.network.cut.clear()

    # Disks

    def _fsync_error(self, random: Random) -> None:
        if member := self._running(random):
            member.disk.errors["fdatasync"] = errno.EIO

    def _write_error(self, random: Random) -> None:
        if member := self._running(random):
            member.disk.errors["pwrite"] = errno.EIO

    def _disk_full(self, random: Random) -> None:
        if member := self._running(random):
            member.disk.capacity = member.disk.used + random.choice((0, 300, 5000))
            duration = random.choice((500, 5000)) * MILLISECOND
            self._world.after(duration, "room", None, setattr, member.disk, "capacity", 1 << 40)

    def _slow_disk(self, random: Random) -> None:
        if member := self._running(random):
            member.disk_delay_ns = random.choice((10, 100))
            self._world.after(2 * SECOND, "disk", None, setattr, member, "disk_delay_ns", 1)
            self._maybe_cut_power(member, 2 * SECOND, random)

    def _frozen_disk(self, random: Random) -> None:
        """Often, something that needs this disk happens during the freeze."""
        if member := (self._leader if random.random() < 0.5 else self._running)(random):
            self._freeze(member, random.choice((300, 1500, 4000)) * MILLISECOND, random)
            if random.random() < 0.5:
                meanwhile = random.choice((self._transfer, self._add_learner, self._remove, self._isolate_leader))
                meanwhile(random)

    def _all_disks_frozen(self, random: Random) -> None:
        duration = random.choice((300, 2500)) * MILLISECOND
        for member in self._world.running():
            self._freeze(member, duration, random)

    def _freeze(self, member: SimMember, duration: int, random: Random) -> None:
        member.frozen_until = self._world.now + duration
        self._world.trace(f"the disk of {member} is frozen until {member.frozen_until}")
        self._maybe_cut_power(member, duration, random)

    def _maybe_cut_power(self, member: SimMember, delay: int, random: Random) -> None:
        """Just before the disk recovers, or while it saves its backlog."""

        def cut() -> None:
            if member.state == RUNNING and self._world.healing_since is None:
                self._stop(member, random, power=True)

        if random.random() < 0.5:
            self._world.after(delay + random.choice((-1, random.randrange(10 * MILLISECOND))), "fault", None, cut)

    def _bit_rot(self, random: Random) -> None:
        """Damages a disk while its machine is off, but only if the cluster can lose a member."""
        member = self._running(random)
        if member is None or not self._world.churn.may_lose_one():
            return
        newest_log = max(path for path in member.disk.durable_paths() if path.endswith(".wal"))
        ending = random.choice(("", str(SnapshotName.of(member.files.storage.last_snapshot)), newest_log))
        self._stop(member, random, power=True)
        if member.state == DOWN:
            member.read_disk_again()
            where = member.disk.rot(ending)
            member.rotten = member.disk_is_read = True
            self._world.trace(f"bit rot at {member}: {where}")

    def _rot_while_running(self, random: Random) -> None:
        """A new learner then needs the leader's files."""
        member = self._leader(random)
        if member is None or not self._world.churn.may_lose_one():
            return
        self._add_learner(random)
        if member.state == RUNNING:
            self._world.watch.read_disk(member)
            ending = random.choice((".wal", str(SnapshotName.of(member.files.storage.last_snapshot))))
            member.rotten = True
            self._world.trace(f"bit rot at the running {member}: {member.disk.rot(ending)}")

    def _checkpoint(self, random: Random) -> None:
        """Often, the power fails during it, or soon after it. Otherwise, more requests follow, and it may fail."""
        if member := self._running(random):
            self._ask_for_checkpoint(member)
            if random.random() < 0.7:
                member.disk.crash_in = random.randrange(3 * DISK_CALLS_AHEAD)
            else:
                for delay in (1, random.randrange(100) * MILLISECOND):
                    self._world.after(delay, "fault", member, self._ask_for_checkpoint, member)
                if random.random() < 0.3:
                    self._doomed_snapshots.add(member)

    def _ask_for_checkpoint(self, member: SimMember) -> None:
        if member.state == RUNNING:
            done = self._world.watch.get(Checkpoints).expect(member)
            member.guarded(lambda: member.replica.disk.ask(done))

    def _small_volume(self, random: Random) -> None:
        if member := self._running(random):
            member.disk.capacity = random.choice((40, 60, 100)) << 10
            self._world.after(8 * SECOND, "room", None, setattr, member.disk, "capacity", 1 << 40)

    def _wiped_disk(self, random: Random) -> None:
        """The only founder of a cluster is spared: with an empty disk, it would be a majority without data."""
        member = self._running(random)
        if member is not None and (self._world.plan.members > 1 or member.short != "m1"):
            self._lose_data(member, None, 0, random)

    def _older_copy(self, random: Random) -> None:
        """Copies the disk of a stopped member, starts the member, and later puts the copy back."""
        member = self._running(random)
        if member is None or member.rotten or len(member.raw.conf_state.voters) < 3:
            return
        member.crash(power=True)
        member.disk.on_sync = None
        disk, member.disk.on_sync = copy.deepcopy(member.disk), member.synced
        self._world.start_later(member, 200 * MILLISECOND)
        self._lose_data(member, disk, member.life, random)

    def _lose_data(
        self, member: SimMember, older_copy: SimDisk | None, life: int, random: Random, tries: int = 20
    ) -> None:
        """Waits until the cluster can lose a member, and all others can tell. Often, they restart, too."""
        world = self._world
        if world.healing_since is not None or not tries:
            return
        world.churn.set_up()
        if member.state == RUNNING and world.churn.may_lose_one() and world.network.handshakes.all_know(member, life):
            for stopped in world.running() if random.random() < 0.5 else [member]:
                self._stop(stopped, random, power=True)
            member.lose_data(older_copy)
            world.network.handshakes.forget(member)
            world.trace(f"{member} gets {'an older copy of its' if older_copy else 'an empty'} disk")
        else:
            world.after(200 * MILLISECOND, "fault", None, self._lose_data, member, older_copy, life, random, tries - 1)

    def _needless_snapshot(self, random: Random, tries: int = 40) -> None:
        """Sends a snapshot that the receiver doesn't need. Prefers members that have all its entries, but don't know
        yet that they are committed."""
        leader = self._leader(random)
        if leader is None or not leader.is_leader:
            return
        snapshot, others = (
            leader.files.storage.snapshot(),
            [each for each in self._world.running() if each is not leader],
        )
        behind = [each for each in others if snapshot is not None and each.raw.commit < snapshot.index]
        if snapshot is None or snapshot.index < 2 or (not behind and tries):
            if tries:
                self._world.after(20 * MILLISECOND, "fault", None, self._needless_snapshot, random, tries - 1)
        elif behind or others:
            to = random.choice(behind or others)
            message = Message(MessageType.SNAP, to.id, leader.id, leader.raw.term, snapshot=snapshot)
            self._world.network.send_needless_snapshot(leader, message)

    # Members

    def _transfer(self, random: Random) -> None:
        leader = self._leader(random)
        if leader is not None and leader.state == RUNNING and leader.paused_until <= self._world.now:
            if random.random() < 0.3:
                self._cut_off_successor(leader, random)
            leader.node.transfer_leadership()
            leader.wake()

    def _cut_off_successor(self, leader: SimMember, random: Random) -> None:
        """Interrupts the link to the member that should take over."""
        peers = [(peer.match, peer.id) for peer in leader.raw._raft.tracker.peers]
        voters = [(match, id_) for match, id_ in peers if id_ in leader.raw.conf_state.voters]
        if voters:
            self._cut_for_a_while([(leader.id, max(voters)[1])], random)

    def _change_and_transfer(self, random: Random) -> None:
        """Transfers the leadership shortly after a membership change, so the new leader may not know that the change is
        committed."""
        random.choice((self._add_voter, self._remove))(random)
        delay = random.choice((1, 1 + random.randrange(30) * MILLISECOND))
        self._world.after(delay, "transfer", None, self._transfer, random)

    def _add_voter(self, random: Random) -> None:
        self._world.churn.add(random, ConfChangeType.ADD_VOTER)

    def _add_learner(self, random: Random) -> None:
        self._world.churn.add(random, ConfChangeType.ADD_LEARNER)

    def _promote(self, random: Random) -> None:
        self._world.churn.promote(random)

    def _remove(self, random: Random) -> None:
        self._world.churn.remove(random)

    def _update(self, random: Random) -> None:
        self._world.churn.update(random)

    def _add_again(self, random: Random) -> None:
        self._world.churn.add_again(random)

    def _two_changes(self, random: Random) -> None:
        """Sends two membership changes at the same time, perhaps to different members."""
        if random.random() < 0.5:
            self._world.churn.remove_and_promote(random)
        for change in random.choices((self._add_voter, self._remove, self._promote), k=2):
            change(random)
