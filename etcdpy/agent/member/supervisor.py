"""Keeps this host's member running, and brings the cluster's list of members in line with it.

Each step compares the list with the directory, and needs no memory of earlier steps. So it may be interrupted anywhere:

- A member that isn't listed and has no data is added as a learner.
- A listed member whose data is lost or damaged replaces itself (`--auto-rejoin`). That needs cluster version 0.8 and an
  intact peer URL. Otherwise, the agent removes the entry of an empty member, and adds a new one.
- A learner that has started is promoted. The leader refuses that until it has caught up.
- A member that a quorum no longer lists is stopped. After a manual restore, no peer would tell it so.
- A member whose peer URL lacks its host's lasting name gets it, as after an upgrade or a restore. Members of 0.6.0
  can't use such a name, so while the cluster has one, the URL has the host's address.
"""

from __future__ import annotations

import asyncio
import logging
import shutil
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final

from etcdpy.agent import addresses, presence
from etcdpy.agent.addresses import peer_url
from etcdpy.agent.directory import Directory, Role, State
from etcdpy.agent.errors import AgentError
from etcdpy.agent.member import firewalls
from etcdpy.agent.member.process import flags_of, run_member, would_be_compiled
from etcdpy.agent.problems import Problem
from etcdpy.agent.protocol import versions
from etcdpy.agent.store import Member, Store
from etcdpy.agent.trust import credentials
from etcdpy.agent.trust.entries import Host
from etcdpy.base.moved import logger_name
from etcdpy.client import EtcdError
from etcdpy.server.revision_jump import FIXED_STEP

log = logging.getLogger(logger_name(__name__))

FIRST_BACKOFF_SECONDS: Final = 0.5
LONGEST_BACKOFF_SECONDS: Final = 15.0
STABLE_SECONDS: Final = 30.0
"""After a run of this length, the backoff begins anew."""
ASK_SECONDS: Final = 2.0
UNLISTED_SECONDS: Final = 5.0
"""A single list may have been read before the member was added."""
AUTO_REJOIN_SINCE: Final = (0, 8)


class Supervisor:
    def __init__(self, directory: Directory, state: State, store: Store, cluster: str) -> None:
        self._host = Host(credentials.own_id(directory), 0, 0, state.name, state.address)
        self._lasting_name = credentials.peer_name(self._host.id)
        has_lasting_name = self._lasting_name in state.peers or state.role is Role.FOUNDER
        self._peer_host = self._lasting_name if has_lasting_name else state.address
        self._directory = directory
        self._state = state
        self._store = store
        self._cluster = cluster
        self._adding = Problem("can't add this host's member yet")
        self._moving = Problem("can't update the member's peer URL")
        self._promoting = Problem("can't promote this host's member yet", is_normal_at_first=True)
        self.problems = (self._adding, self._moving, self._promoting)
        self._forces_new_cluster = False
        self._running: asyncio.Timeout | None = None
        self._unlisted_since: float | None = None
        self._listed_peers: set[str] = set()
        self.is_compiled = False

    @property
    def is_running(self) -> bool:
        return self._running is not None

    def own_member(self, members: Sequence[Member]) -> Member | None:
        return max((one for one in members if one.belongs_to(self._host)), key=lambda one: one.name, default=None)

    def force_new_cluster(self) -> None:
        """The next start makes it the only member of the cluster."""
        self._forces_new_cluster = True

    async def run(self) -> None:
        """Returns when the cluster has removed the member."""
        clock, backoff = asyncio.get_running_loop().time, FIRST_BACKOFF_SECONDS
        while True:
            others = {*await self._ensure_listed(), *self._state.others} - {self._state.address}
            self._listed_peers = others
            peers = {f"_{number}": peer_url(address) for number, address in enumerate(sorted(others))}
            flags = flags_of(self._directory, self._state, peers, self._cluster, self._peer_host)
            if self._forces_new_cluster:
                flags |= {"force-new-cluster": "true", "force-new-cluster-bump-revision": FIXED_STEP}
                self._forces_new_cluster = False
            self.is_compiled, started = would_be_compiled(), clock()
            code = await self._run_while_listed(flags)
            if code is None or await self._is_unlisted():
                if self._state.role is Role.MEMBER:
                    return
                shutil.rmtree(self._directory.data, ignore_errors=True)  # a learner's copy; the join begins again
            if clock() - started > STABLE_SECONDS:
                backoff = FIRST_BACKOFF_SECONDS
            log.warning("the member exited with code %d; it starts again in %g s", code or 0, backoff)
            await asyncio.sleep(backoff)
            backoff = min(2 * backoff, LONGEST_BACKOFF_SECONDS)

    async def _run_while_listed(self, flags: Mapping[str, object]) -> int | None:
        """Run the member, and return its exit code. Returns None if the cluster has gone on without it."""
        self._unlisted_since = None
        try:
            async with asyncio.timeout(None) as self._running:
                return await run_member(self._directory, flags)
        except TimeoutError:
            return None
        finally:
            self._running = None

    def _stop_if_unlisted(self, own: Member | None) -> None:
        now = asyncio.get_running_loop().time()
        if own is not None:
            self._unlisted_since = None
        elif self._unlisted_since is None:
            self._unlisted_since = now
        elif now - self._unlisted_since >= UNLISTED_SECONDS and self._running and not self._running.expired():
            self._running.reschedule(now)

    async def needs_current_peers(self) -> bool:
        """Whether the member may be waiting to rejoin, with an outdated `--initial-cluster`. It trusts only the peers
        in that list, and keeps its client port closed meanwhile."""
        state = self._state
        is_outdated = not self._listed_peers.issuperset({*state.voters} - {state.address})
        return self.is_running and is_outdated and not await firewalls.connects(state.local, addresses.CLIENT_PORT)

    async def _is_unlisted(self) -> bool:
        """False without a quorum, which may need this very member."""
        with suppress(EtcdError, TimeoutError):
            async with asyncio.timeout(ASK_SECONDS):
                return self.own_member(await self._store.members()) is None
        return False

    async def _ensure_listed(self) -> list[str]:
        """Wait until a member without data has an entry that it can take. Returns the members' addresses, if read."""
        while not self._directory.has_data and self._state.role is not Role.FOUNDER:
            try:
                if not self._state.others:
                    raise AgentError("the only member has lost its data. Run `etcdpyctl agent restore`")
                # A new connection, because an old one would survive the removal of this host.
                async with Store(self._directory, self._state.endpoints) as store:
                    members = await store.members()
                    await self._prepare_entry(store, members)
            except (AgentError, EtcdError) as error:
                self._adding.report(error)
                await asyncio.sleep(FIRST_BACKOFF_SECONDS)
            else:
                self._adding.clear()
                return [member.address for member in members if member.address]  # any client can change a peer URL
        return []

    async def _prepare_entry(self, store: Store, members: Sequence[Member]) -> None:
        if self._state.role is Role.MEMBER:
            log.warning("%s has no data, so the member joins again as a learner", self._directory.data)
            self._become(Role.LEARNER)
        entries = [member for member in members if member.belongs_to(self._host)]
        self._refuse_namesake(entries)
        await self._choose_peer_host(members)
        is_intact = [entry.peer_urls for entry in entries] == [(peer_url(self._peer_host),)]
        if is_intact and await store.cluster_version() >= AUTO_REJOIN_SINCE:
            return
        for entry in entries:
            await store.remove(entry)
        await store.add_learner(self._peer_host)

    def _refuse_namesake(self, entries: Sequence[Member]) -> None:
        """A restore may give a new host the name of one that its stale backup didn't know."""
        for entry in entries:
            if credentials.is_peer_name(entry.peer_host) and entry.peer_host != self._lasting_name:
                raise AgentError(
                    f"the host at {entry.address} has the same name. Move {self._directory.path} away, and join with a"
                    " token and another --name"
                )

    async def _choose_peer_host(self, members: Sequence[Member]) -> None:
        is_lasting = await presence.all_support(versions.PEER_NAMES, self._directory, self._state, members)
        self._peer_host = self._lasting_name if is_lasting else self._state.address

    async def correct_peer_url(self, members: Sequence[Member]) -> None:
        """Call it only while the member works."""
        own = self.own_member(members)
        await self._choose_peer_host(members)
        with self._moving.attempt(EtcdError):
            if own is not None and own.peer_urls != (peer_url(self._peer_host),):
                await self._store.set_peer_url(own, self._peer_host)
                log.info("the member's peer URL is now %s", peer_url(self._peer_host))

    async def reconcile(self, members: Sequence[Member]) -> bool:
        """Takes the next step. Returns whether the member votes, and is listed at this host's address."""
        own = self.own_member(members)
        self._stop_if_unlisted(own)
        if own is None or own.address != self._state.address or not self._directory.has_data:
            return False
        if own.is_learner:
            if self._state.role is Role.MEMBER:  # it has replaced itself
                self._become(Role.LEARNER)
            with self._promoting.attempt(EtcdError):  # it must catch up first
                await self._store.promote(own)
            return False
        self._promoting.clear()
        if self._state.role is not Role.MEMBER:
            self._become(Role.MEMBER)
            log.info("the member has caught up, and votes")
        return True

    def _become(self, role: Role) -> None:
        self._state.role = role
        self._directory.save(self._state)
