"""Polls the peers of a member without usable data, and carries out the steps of `cluster/recovery/rejoin_plan.py`."""

from __future__ import annotations

import asyncio
import logging
import time
from contextlib import suppress
from typing import Final

from cluster.members.cluster_version import Version
from cluster.members.membership import successor_id
from cluster.process.log_limit import LogLimit
from cluster.recovery import old_copies
from cluster.recovery.rejoin_plan import Bootstrap, Join, Situation, StayOut, Step, Wait, next_step
from cluster.recovery.replacement import Plan, Replacement
from cluster.start.assembly import Assembly
from cluster.start.bootstrap import CannotJoin, create_first_member, other_peer_urls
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
REPEAT_SECONDS: Final = 60.0
MAX_REASONS: Final = 8
MAX_URLS: Final = 100
MIN_FREE_BYTES: Final = 1 << 20
"""Enough to create the new member's files. A running member waits for further space by itself."""


class Waiting:
    """`is_replaced` tells afterwards whether the member has a new ID."""

    def __init__(self, config: Config, assembly: Assembly, tls: MemberTls, own: Situation) -> None:
        self.is_replaced = False
        self._own = own
        self._directory = assembly.directory
        self._dialler = assembly.dialler
        self._replacement = Replacement(RealDisk(), assembly.directory)
        version, token = Version.parse(__version__), token_hash(own.initial.token)
        self._ports = WaitingPorts(config, tls, Report(own.founders.cluster_id, (), version, token, own.may_bootstrap))
        self._logged = LogLimit(REPEAT_SECONDS, MAX_REASONS)
        self._began = time.monotonic()

    @property
    def _age(self) -> float:
        return time.monotonic() - self._began

    async def run(self) -> None:
        """Return when the directory contains a new member. Raises CannotJoin, OSError and the storage's errors."""
        try:
            await self._ports.open()
            while wait := await self._take(await self._next_step()):
                await self._pause(wait)
        finally:
            await self._ports.close()

    async def _next_step(self) -> Step:
        self._ports.called.clear()
        own, callers = self._own, self._ports.callers()
        configured = set(other_peer_urls(own.initial))
        responses = await self._survey(configured)
        if any(isinstance(one, Report) and one.members and not one.is_blank for one in responses.values()):
            return next_step(own, responses)  # a caller is less trustworthy than a configured peer
        responses |= await self._survey({url for caller in callers for url in caller.peer_urls} - responses.keys())
        cluster_id = f"{own.founders.cluster_id:x}"
        step = next_step(own, responses, [caller.peer_urls for caller in callers if caller.cluster_id == cluster_id])
        # The CA may also sign for servers outside the cluster. Without certificates, anybody can pose as a peer anyway.
        if isinstance(step, Join) and configured and self._dialler.uses_certificates:
            return Wait(
                f"cluster {step.cluster.cluster_id:x} at {step.leader_url or 'a calling peer'} lists this member, but"
                " no configured peer confirms that. If it is the right cluster, add it to --initial-cluster",
                has_leader=True,
            )
        return step

    async def _survey(self, urls: set[str]) -> dict[str, Report | str]:
        """Also asks the members that these peers list, because the leader may be among them."""
        responses = await survey(urls, self._dialler)
        reports = [one for one in responses.values() if isinstance(one, Report)]
        if any(one.is_leader for one in reports):
            return responses
        listed = {url for one in reports for member in one.members for url in member.peer_urls}
        return responses | await survey(sorted(listed - urls - set(self._own.peer_urls))[:MAX_URLS], self._dialler)

    async def _take(self, step: Step) -> Wait | None:
        if not isinstance(step, StayOut):  # a peer lists a successor, so it was no operator's removal
            self._own = self._own._replace(is_removed=False)
        match step:
            case Bootstrap():
                if len(self._own.initial.peer_urls) == 1 and self._age < LISTEN_SECONDS:
                    return Wait("listening for members of an existing cluster")
                create_first_member(RealDisk(), self._directory, self._own.initial, StateMachine(Store()).dump())
                return None
            case StayOut():
                if self._age < (LISTEN_SECONDS if self._own.is_removed else QUIET_SECONDS):
                    return Wait(step.reason, has_leader=True)
                raise CannotJoin(step.reason)
            case Join():
                refusal = await self._join(step)
                return Wait(refusal, has_leader=True) if refusal else None
            case Wait():
                return step

    async def _join(self, step: Join) -> str:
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
        self._own = self._own._replace(may_bootstrap=False)
        self._ports.give_up(cluster.cluster_id, member.id)
        self.is_replaced |= not step.may_keep_id  # also if the response gets lost
        if step.leader_url is not None:
            report = await request_replacement(step.leader_url, self._dialler, member.id, may_keep_id=step.may_keep_id)
            if report.refusal:
                return f"{step.leader_url}: {report.refusal}"
            cluster = report.membership
        successor = cluster.get(member.id if step.may_keep_id else successor_id(member.id))
        if successor is None:
            return "the member list has changed"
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
