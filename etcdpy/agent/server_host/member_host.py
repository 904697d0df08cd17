"""What only a host with a member does: it has the authority's key, supervises the member, and serves other agents."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from etcdpy.agent import presence
from etcdpy.agent.directory import Directory, Role, State
from etcdpy.agent.docker.silence import SilentHosts
from etcdpy.agent.errors import AgentError
from etcdpy.agent.member import firewalls
from etcdpy.agent.member.supervisor import Supervisor
from etcdpy.agent.problems import Problem, best_effort
from etcdpy.agent.protocol import calls, messages
from etcdpy.agent.server_host.agent_port import AgentPort
from etcdpy.agent.server_host.announcing import Announcer
from etcdpy.agent.store import Member, Store
from etcdpy.agent.tasks import Tasks
from etcdpy.agent.trust import credentials
from etcdpy.agent.trust.credentials import why_unusable
from etcdpy.agent.trust.entries import Host
from etcdpy.agent.trust.roster import Roster
from etcdpy.base.moved import logger_name
from etcdpy.base.pki.certificates import PkiError
from etcdpy.base.pki.files import read_pair
from etcdpy.client import EtcdError

log = logging.getLogger(logger_name(__name__))

RESTART_SECONDS: Final = 300.0
"""A member may have much data to load."""
POLL_SECONDS: Final = 0.2
HAND_OVER_SECONDS: Final = 3.0
RETRY_SECONDS: Final = 1.0
LAST_VOTE_SECONDS: Final = 20.0


def renew_at_start(directory: Directory, state: State) -> None:
    """Before any client loads the certificate."""
    if problem := why_unusable(directory):
        log.warning("%s. A host with a member needs no token to renew it", problem)
    try:
        credentials.renew_own(directory, state, read_pair(directory.authority))
    except OSError:  # on a full disk, a valid certificate does for now, and the running agent retries
        if problem:
            raise


class MemberHost:
    def __init__(self, directory: Directory, state: State, store: Store, tasks: Tasks) -> None:
        self._directory = directory
        self._state = state
        self._store = store
        self._tasks = tasks
        self._authority = read_pair(directory.authority)
        self._roster = Roster(directory, self._authority)
        self._id = credentials.own_id(directory)
        known = self._roster.get(self._id)
        if known is None or not known.address:
            self._record_address()
        self._updating_users = Problem("can't update the users of hosts and applications")
        self.local = Store(directory, [state.local])
        """Asks only this host's member."""
        self.port = AgentPort(directory, state, self._authority, self._roster, store)
        cluster = credentials.fingerprint(self._authority.key.public_key())
        self.supervisor = Supervisor(directory, state, store, cluster)
        self._demoting = Problem("the cluster has removed this host's member, but it can't become a plain host")
        self._evicting = Problem("can't remove the member of a removed host", is_normal_at_first=True)
        announcer = Announcer(directory, state, self._roster, self.port)
        self.problems = [self._updating_users, self._demoting, self._roster.saving, self.port.later_restore.problem]
        self.problems += [self._evicting, *self.supervisor.problems, *announcer.problems.values()]
        self._serving = tasks.start(self.port.serve())
        self._supervising = tasks.start(self._supervise())
        self._watching = tasks.start(self._remove_silent_hosts())
        self._announcing = [tasks.start(announcer.announce_to(id)) for id in state.superseded]
        tasks.start(self._stop_when_told())
        tasks.start(self._call_former_address())

    async def _remove_silent_hosts(self) -> None:
        """Through its own member: a watch on the silent host's would take that silence for an outage."""
        async with self.local:
            await SilentHosts(self.local.v2).run()

    async def _stop_when_told(self) -> None:
        raise await self.port.reason_to_stop

    @property
    def _is_only_voter(self) -> bool:
        return self._state.role is Role.MEMBER and self._state.voters == [self._state.address]

    async def _call_former_address(self) -> None:
        """Raises Duplicate. See `presence.py`."""
        while self._state.former_address:
            if self._is_only_voter:
                with suppress(OSError, PkiError):  # the regular work reports damaged files
                    await presence.greet(self._directory, self._state, [self._state.former_address], self.port.age)
            await asyncio.sleep(presence.CALL_BACK_SECONDS)

    def _record_address(self) -> None:
        self._roster.record(self._id, self._state.name, self._state.address)

    async def claim_address(self, join: str) -> messages.HostList:
        """Also exchanges the roster. Returns what the other agent knows. Raises AgentError."""
        greetings = await presence.greet(self._directory, self._state, {*self.port.others, join}, self.port.age)
        before = self._roster.get(self._id)
        await self.port.exchange(greetings)  # first, so that a failed claim holds back no removal
        known = await presence.ask_first(self._directory, greetings, presence.claim_of(self._state))
        self._record_address()
        if self._roster.get(self._id) != before:
            await self.port.exchange(greetings)
        return known

    async def maintain(self, members: Sequence[Member]) -> None:
        """The regular work while the member works. The only voter has nobody to grant its claim."""
        self.port.later_restore.outlive()
        await self.supervisor.correct_peer_url(members)
        if sum(not member.is_learner for member in members) == 1:
            self._record_address()
        await self._evict_removed_hosts(members)

    async def _evict_removed_hosts(self, members: Sequence[Member]) -> None:
        """A host may add its member during its removal, or rejoin a restored cluster that hears of the removal late."""
        removed = {credentials.peer_name(host.id) for host in self._roster.hosts if not host.is_present}
        with self._evicting.attempt(EtcdError):
            for member in members:
                if member.peer_host in removed and not self._roster.named(member.name):
                    await self.local.remove(member)

    async def await_eviction(self) -> None:
        """Keep this removed host's member running for a moment: `_evict_removed_hosts` may need its vote."""
        if self._state.epoch and self._state.others:
            await calls.ask_all(self._directory, self._state.others, messages.Leave())
            with suppress(TimeoutError):
                async with asyncio.timeout(LAST_VOTE_SECONDS):
                    while self.supervisor.is_running:  # noqa: ASYNC110
                        await asyncio.sleep(POLL_SECONDS)

    async def reconcile_users(self) -> None:
        """A cluster that never had an application is not even asked."""
        with self._updating_users.attempt(EtcdError, OSError):
            if self._roster.grants:
                await self.port.users.reconcile()

    def peers_in(self, members: Sequence[Member]) -> dict[str, str]:
        """For `State.peers`. After a restore, two hosts may share a name, and then the peer URL decides."""
        ids = {host.name: host.id for host in self._roster.present}
        listed = {member.peer_host for member in members}
        ids |= {host.name: host.id for host in self._roster.present if credentials.peer_name(host.id) in listed}
        return {member.peer_host: ids[member.name] for member in members if member.name in ids}

    async def why_cut_off(self) -> str:
        """For the log of a host whose member doesn't work, although the cluster does."""
        own = self._state.address
        reaches = await firewalls.probe(self._state, [own, *self._state.others])
        if closed := [address for address, is_open in reaches.items() if address != own and not is_open]:
            return f"it can't connect to {closed[0]}. If that member runs, {firewalls.cure(own, closed[0])}"
        if reaches[own]:
            return f"unless it is still copying the data, {firewalls.cure('the other members', own)}"
        return "it doesn't listen. Its own lines in this log say why"

    async def update_peers(self) -> None:
        """Restart a member that is down, if it can't rejoin with the peers that it was started with."""
        if await self.supervisor.needs_current_peers():
            log.info("restarting the member with the current list of peers")
            await self._tasks.stop(self._supervising)
            self._supervising = self._tasks.start(self._supervise())

    async def _supervise(self) -> None:
        await self._listen_before_starting()
        if self._tasks.ended.done():
            return
        await self.supervisor.run()
        await self._tasks.stop(self._watching)
        await self._tasks.stop(self._serving)
        while self._state.role.has_member:
            try:
                self._become_plain()
            except OSError as error:  # a full disk must not end DNS
                self._demoting.report(error)
                await asyncio.sleep(RETRY_SECONDS)

    async def _listen_before_starting(self) -> None:
        """Wait for the call of a clone or of a restored cluster, if this member's vote would let writes resume."""
        if self._state.role is not Role.MEMBER:
            return
        if await self._others_have_quorum(presence.LISTEN_SECONDS - self.port.age):
            return
        await asyncio.sleep(presence.LISTEN_SECONDS - self.port.age)
        if self.port.later_restore.holds_member:
            log.warning(
                "the member stays stopped, because the cluster was restored on another host. Restart this agent with"
                " --join and that host's address, or after you have stopped that host's agent"
            )
            while not await self._others_have_quorum(presence.LISTEN_SECONDS):  # noqa: ASYNC110
                await asyncio.sleep(RETRY_SECONDS)

    async def _others_have_quorum(self, seconds: float) -> bool:
        if not self._is_only_voter:
            with suppress(EtcdError, TimeoutError):
                async with asyncio.timeout(seconds):
                    return bool(await self._store.members())
        return False

    async def stop(self) -> None:
        for task in self._announcing:
            await self._tasks.stop(task)
        await self._tasks.stop(self._watching)
        await self._tasks.stop(self._supervising)
        await self._tasks.stop(self._serving)

    def _become_plain(self) -> None:
        if self._state.role.has_member:
            name = credentials.client_name(self._state.name, has_member=False)
            credentials.renew_client(self._directory, name, self._authority)
            self._directory.save(replace(self._state, role=Role.PLAIN))
            self._state.role = Role.PLAIN
            self._directory.drop_member()
            log.warning("the cluster has removed this host's member, so this is a plain host now")

    def renew(self) -> None:
        """The member and the clients load the new files by themselves."""
        if credentials.renew_own(self._directory, self._state, self._authority):
            self.port.load_certificate()
            log.info("the certificates were renewed")

    async def remove_own_member(self) -> None:
        """For `leave`, which may be the way to free a full disk, and so needs no write. Raises AgentError and
        EtcdError, and then the member stays."""
        members = await self._store.members()
        own = self.supervisor.own_member(members)
        voters = [member for member in members if member != own and not member.is_learner]
        if not voters:
            raise AgentError(
                "this host has the last member. Let another one join first, or end the cluster and delete its data"
                " with --force"
            )
        if own is not None:
            with best_effort("can't exchange the roster before leaving", OSError):
                await self.port.exchange()  # it may be the only one that knows a host
            await self._hand_over(own, voters)
            self._store.use([member.address for member in voters if member.address] or self._state.endpoints)
            try:
                await self._store.remove(own)
            except EtcdError as error:
                self._store.use(self._state.endpoints)
                raise AgentError(
                    f"the cluster keeps this member: {error}. Start the members that are down, or remove them first"
                ) from None
        await self.stop()
        with suppress(OSError):  # the directory is about to be cleared
            self._become_plain()

    async def _hand_over(self, own: Member, voters: Sequence[Member]) -> None:
        """A leader that is just removed leaves the cluster without one for an election timeout."""
        async with Store(self._directory, [self._state.local], HAND_OVER_SECONDS) as local:
            for voter in voters:
                with suppress(EtcdError):
                    if (await local.v3.call("Maintenance.Status")).get("leader") == own.id:
                        await local.v3.call("Maintenance.MoveLeader", targetID=voter.id)

    async def remove_host(self, name: str, *, force: bool) -> str:
        """Returns a line for the user. `name` may also be the id of a member without a name."""
        if name.lower() == self._state.name.lower():
            raise AgentError(f"{name} is this host. Run `etcdpyctl agent leave`")
        await self.port.exchange()
        hosts = self._roster.named(name)
        try:
            members = await self._store.members()
        except EtcdError as error:
            hosts = hosts or await self._removed_hosts_named(name)
            is_voter = any(
                host.address in self._state.voters or host.id in self._state.peers.values() for host in hosts
            )
            if not (force and is_voter and self._state.role is Role.MEMBER):
                raise AgentError(
                    f"the cluster has no quorum: {error}. Start the members that are down. If most are gone for good,"
                    " name one of them with --force: this host's member then continues alone"
                ) from None
            members = await self._force_new_cluster()
        theirs = [
            member
            for member in members
            if name.lower() == (member.name.lower() or f"{member.id:x}")  # a plain host may have an id as its name
            or any(map(member.belongs_to, hosts))
        ]
        if not hosts and not theirs:
            raise AgentError(f"the cluster has no host named {name!r}. See `etcdpyctl agent status`")
        # The cluster may refuse to lose a voter. A learner's agent would add it again, unless it is locked out first.
        for voter in (member for member in theirs if not member.is_learner):
            await self._store.remove(voter)
        for host in hosts:
            self._roster.remove(host.id)
        await self.port.exchange()
        for learner in (member for member in theirs if member.is_learner):
            await self._store.remove(learner)
        await self.reconcile_users()
        log.info("%s was removed", name)
        text = f"{name} was removed, and its certificate is revoked."
        return f"{text} Its directory and any --backup-dir may still contain the CA key." if theirs else text

    async def _removed_hosts_named(self, name: str) -> list[Host]:
        """After a restore, a voter's host may already be removed. If the removal lacks the host's name and address,
        they come from the local member list."""
        members: dict[str, Member] = {}
        with suppress(EtcdError):
            members = {member.peer_host: member for member in await self.local.members(quorum=False)}
        hosts = self._roster.hosts
        for index, host in enumerate(hosts):
            if not host.name and (member := members.get(credentials.peer_name(host.id))):
                hosts[index] = host._replace(name=member.name, address=member.address)
        return [host for host in hosts if host.name.lower() == name.lower()]

    async def _force_new_cluster(self) -> list[Member]:
        log.warning("the member starts again as the only one of the cluster")
        await self._tasks.stop(self._supervising)
        self.supervisor.force_new_cluster()
        self.port.later_restore.outlive()
        self._supervising = self._tasks.start(self._supervise())
        async with asyncio.timeout(RESTART_SECONDS):
            while True:
                with suppress(EtcdError):
                    return await self.local.members()
                await asyncio.sleep(POLL_SECONDS)
