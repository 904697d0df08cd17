"""Polls the peers and the volume of a member that can't run, and carries out the verdicts of `trust.decide`."""

from __future__ import annotations

import asyncio
import logging
import os
import time
from contextlib import suppress
from typing import Final

from cluster.elections.trust import Flags, Replace, Serve, State, Stop, Survey, Verdict, Volume, Wait, decide
from cluster.members.cluster_version import Version
from cluster.members.membership import successor_id
from cluster.process.log_limit import LogLimit
from cluster.recovery import old_copies
from cluster.recovery.replacement import Plan, Replacement
from cluster.recovery.volume import member_files, read_error
from cluster.start.assembly import Assembly
from cluster.start.bootstrap import CannotJoin, create_first_member, other_peer_urls
from cluster.storage.data_dir import DataDir
from cluster.storage.disk import RealDisk
from cluster.transport.handshake import token_hash
from cluster.transport.reports import Report, request_replacement, survey
from etcdpy import __version__
from etcdpy.server.config.config import Config
from etcdpy.server.member.member_tls import MemberTls
from etcdpy.server.member.rejoin.waiting_ports import WaitingPorts
from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.process.systemd import notify
from etcdpy.server.v2.store.store import Store

log = logging.getLogger(__name__)

QUICK_POLL_SECONDS: Final = 0.1
SLOW_POLL_SECONDS: Final = 0.5
QUIET_SECONDS: Final = 3.0
"""Peers need a moment to start, to elect a leader, or to apply `member add`. A shorter wait is not reported."""
LISTEN_SECONDS: Final = 1.5
"""The only founder listens this long before it bootstraps. Members that joined it later reconnect every second."""
REREAD_SECONDS: Final = 2.0
REPEAT_SECONDS: Final = 60.0
MAX_REASONS: Final = 8
MAX_URLS: Final = 100
MIN_FREE_BYTES: Final = 1 << 20
"""Enough to create the new member's files. A running member waits for further space by itself."""


def fingerprint(directory: DataDir) -> object:
    """Changes when a volume is mounted, or the member's files are changed."""
    try:
        files = map(os.stat, member_files(RealDisk(), directory))
        folders = map(RealDisk().status, (directory.path, directory.wal_dir))
        return [one and one[:2] for one in folders], [(one.st_ino, one.st_size, one.st_mtime_ns) for one in files]
    except OSError:
        return None


class Waiting:
    """`seen` is the fingerprint of the volume `own`. `is_replaced` tells afterwards whether the member has a new ID."""

    def __init__(
        self, config: Config, assembly: Assembly, tls: MemberTls, own: Volume, flags: Flags, seen: object
    ) -> None:
        self.is_replaced = False
        self._own = own
        self._flags = flags
        self._seen = seen
        self._initial = assembly.initial
        self._directory = assembly.directory
        self._dialler = assembly.dialler
        self._replacement = Replacement(RealDisk(), assembly.directory)
        report = Report(flags.founders.cluster_id, (), Version.parse(__version__), token_hash(flags.token))
        report = report._replace(is_blank=own.state is State.EMPTY and flags.is_new)
        if own.state is State.INTACT and own.ids:
            report = report._replace(cluster_id=own.ids.cluster_id, home=own.owner.peer_urls)
        self._ports = WaitingPorts(config, tls, report)
        self._logged = LogLimit(REPEAT_SECONDS, MAX_REASONS)
        self._began = time.monotonic()

    @property
    def _age(self) -> float:
        return time.monotonic() - self._began

    async def run(self) -> bool:
        """Return True when the member may run, and False when its volume must be opened again. Raises CannotJoin,
        OSError and the storage's errors."""
        try:
            await self._ports.open()
            while True:
                verdict = decide(self._own, await self._ask())
                if await self._has_changed():
                    log.info("reading the data directory again")
                    return False
                if (wait := await self._take(verdict)) is None:
                    return True
                await self._pause(wait)
        finally:
            await self._ports.close()

    async def _has_changed(self) -> bool:
        """Waits for the end of a change, because files may be copied one by one."""
        before = self._seen
        while (now := fingerprint(self._directory)) != self._seen:
            self._seen = now
            await asyncio.sleep(SLOW_POLL_SECONDS)
        if self._seen != before or self._own.state is not State.UNREADABLE:
            return self._seen != before
        await asyncio.sleep(REREAD_SECONDS)
        return await asyncio.to_thread(read_error, RealDisk(), self._directory) is None

    async def _ask(self) -> Survey:
        self._ports.called.clear()
        owners = self._own.owner.peer_urls if self._own.state is State.INTACT else ()
        callers, listed = self._ports.callers(), await self._survey({*other_peer_urls(self._initial), *owners})
        if any(isinstance(one, Report) and one.has_data for one in listed.values()):
            return Survey(self._flags, listed, {}, callers)  # a caller is less trustworthy than a configured peer
        unlisted = await self._survey({url for caller in callers for url in caller.peer_urls} - listed.keys())
        return Survey(self._flags, listed, unlisted, callers)

    async def _survey(self, urls: set[str]) -> dict[str, Report | str]:
        """Also asks the members that these peers list, because the leader may be among them."""
        responses = await survey(urls, self._dialler)
        reports = [one for one in responses.values() if isinstance(one, Report)]
        if any(one.is_leader for one in reports):
            return responses
        listed = {url for one in reports for member in one.members for url in member.peer_urls}
        return responses | await survey(sorted(listed - urls - set(self._flags.peer_urls))[:MAX_URLS], self._dialler)

    async def _take(self, verdict: Verdict) -> Wait | None:
        state = self._own.state
        match verdict:
            case Stop():
                if self._age < (LISTEN_SECONDS if state is State.REMOVED else QUIET_SECONDS):
                    return Wait(verdict.reason, has_leader=True)
                raise CannotJoin(verdict.reason)
            case Serve() if state is State.EMPTY:
                if len(self._flags.initial) == 1 and self._age < LISTEN_SECONDS:
                    return Wait("listening for members of an existing cluster")
                create_first_member(RealDisk(), self._directory, self._initial, StateMachine(Store()).dump())
            case Serve(is_swapped=True):
                log.warning(
                    "this member and a peer have each other's volumes: swap them back",
                    extra={"fields": {"peer": self._own.owner.name}},
                )
            case Replace():
                if refusal := await self._join(verdict):
                    return Wait(refusal, has_leader=True)
            case Wait():
                if state is State.REMOVED:  # a peer lists a successor, so it was no operator's removal
                    self._own = self._own._replace(state=State.UNUSABLE, has_peers=True)
                return verdict
        return None

    async def _join(self, step: Replace) -> str:
        """Returns the reason if the member must keep waiting."""
        member, cluster = step.member, step.cluster
        if self._replacement.has_old_files() and (limit := old_copies.why_limited(self._directory, time.time())):
            return limit
        for path in (self._directory.path, self._directory.wal_dir):
            if RealDisk().free_bytes(path) < MIN_FREE_BYTES:
                return f"the disk is full: make room in {path} for a new copy of the data"
        plan = Plan(member.id, member.name, member.peer_urls)
        if self._replacement.interrupted_plan() != plan:
            self._replacement.begin(plan)
        self._own = self._own._replace(state=State.UNUSABLE, has_peers=True)
        self._ports.give_up(cluster.cluster_id, member.id)
        self.is_replaced |= not step.may_keep_id  # also if the response gets lost
        if step.leader_url is not None:
            report = await request_replacement(step.leader_url, self._dialler, member.id, may_keep_id=step.may_keep_id)
            if report.refusal:
                return f"{step.leader_url}: {report.refusal}"
            cluster = report.membership
        successor = cluster.get(member.id if step.may_keep_id else successor_id(member.id))
        if successor is None or fingerprint(self._directory) != self._seen:
            return "the member list or the volume has changed"
        now = time.time()
        label = old_copies.label(now) if self._replacement.has_old_files() else None
        places = self._replacement.finish(successor, cluster, StateMachine(Store()).dump(), label)
        if places:
            self.is_replaced = True
            old_copies.prune(self._directory, places, now)
        if self.is_replaced:
            fields = {"member": f"{successor.id:x}", "old_files": ",".join(places) or "none"}
            log.warning("this member was replaced, and rejoins with a new ID", extra={"fields": fields})
        return ""

    async def _pause(self, wait: Wait) -> None:
        is_quiet = self._age < QUIET_SECONDS
        if not is_quiet:
            await self._ports.set_client_port(is_open=not wait.has_leader)
            if self._logged.passes(wait.reason):
                log.warning("waiting to join the cluster", extra={"fields": {"reason": wait.reason}})
                notify(f"STATUS=waiting to join the cluster: {' '.join(wait.reason.split())}")
        with suppress(TimeoutError):
            async with asyncio.timeout(QUICK_POLL_SECONDS if is_quiet else SLOW_POLL_SECONDS):
                await self._ports.called.wait()
