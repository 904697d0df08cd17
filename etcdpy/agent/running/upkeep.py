"""The agent's periodic work: its report, renewals, contact with other agents, containers, applications and backups."""

from __future__ import annotations

import asyncio
import logging
import math
from contextlib import suppress
from functools import partial
from time import monotonic
from typing import Final

from cryptography import x509

from etcdpy import __version__
from etcdpy.agent import presence, starting
from etcdpy.agent.applications.files import AppFiles
from etcdpy.agent.backup.supervisor import BackupSupervisor
from etcdpy.agent.directory import replace_file
from etcdpy.agent.docker import containers
from etcdpy.agent.docker.dns import DockerDns
from etcdpy.agent.errors import AgentError, Duplicate, Removed, Restart, Superseded, Unreachable
from etcdpy.agent.problems import Problem
from etcdpy.agent.protocol import messages
from etcdpy.agent.running.host import BLOCKED, FOLLOW_SECONDS, MEMBER_START_SECONDS, RunningHost
from etcdpy.agent.store import REPORT_TTL
from etcdpy.agent.trust import credentials
from etcdpy.base.pki.certificates import PkiError
from etcdpy.base.pki.files import read_certificate
from etcdpy.client import EtcdError
from etcdpy.registry.formats import SERVICES
from etcdpy.registry.sweeping import Sweeper
from etcdpy.server.process.free_memory import FreeMemory
from etcdpy.server.process.system import resident_bytes

log = logging.getLogger(__name__)

UPKEEP_SECONDS: Final = REPORT_TTL / 3
CONTACT_SECONDS: Final = 30.0
LOST_CONTACT_SECONDS: Final = 5.0
APPS_SECONDS: Final = 15.0
FAREWELL_SECONDS: Final = 1.0


class Upkeep:
    def __init__(self, host: RunningHost, dns: DockerDns | None) -> None:
        directory, state, options = host.directory, host.state, host.options
        self._host, self._directory, self._state, self._dns = host, directory, state, dns
        self.registrar = containers.registrar_of(host.serving_store.v2, state, options.network or "", dns)
        self.apps = AppFiles(directory, host.ask_issuer)
        self.backup = BackupSupervisor(directory, state, options.backup_dir) if options.backup_dir else None
        self._routines: list[asyncio.Task[None]] = []
        self._cut_off = Problem("this host's member doesn't work", "this host's member works")
        self._claiming = Problem("can't tell the cluster this host's address")
        self._renewing = Problem("can't renew the certificate")
        self._saving = Problem("can't use the agent's files")
        self._contacting = Problem("can't contact the other agents", is_normal_at_first=True)
        self._reporting = Problem("can't store this host's report", is_normal_at_first=True)
        self._updating_apps = Problem("can't keep the files of the applications up to date")

    def start(self) -> None:
        host = self._host
        reporting = host.serving.run(self._keep_reporting)
        registering = host.serving.run(partial(containers.register, self.registrar))
        routines = [host.follow(self._report), self._keep_up(), reporting, registering, self._maintain_apps()]
        if host.member:  # a few hosts are enough
            routines.append(Sweeper(host.store.v2, SERVICES).run())
        if self.backup:
            routines += [self.backup.run(), self._note_backups()]
        self._routines = [*map(host.tasks.start, routines)]

    async def stop(self) -> None:
        for routine in self._routines:
            await self._host.tasks.stop(routine)

    @property
    def staleness(self) -> str:
        return self._dns.last_known.staleness if self._dns else ""

    def _lasting_problems(self) -> list[str]:
        """Without a lost cluster and a member that is cut off, which `status` finds out by itself."""
        problems = [self._renewing, self._saving, self._host.saving, self._contacting, self._updating_apps]
        for part in (self.apps, self._host.member, self._dns):
            if part is not None:
                problems += part.problems
        texts = {problem.lasting for problem in problems}
        if self._dns:
            texts.add(self._dns.network.problem)
        if self._host.serving.is_main_loop_blocked:
            texts.add(BLOCKED)
        return sorted(filter(None, texts))

    async def _keep_reporting(self) -> None:
        try:
            while True:
                is_stored = await self._report()
                await asyncio.sleep(UPKEEP_SECONDS if is_stored else FOLLOW_SECONDS)
        finally:
            with suppress(EtcdError, TimeoutError):
                await asyncio.wait_for(self._host.serving_store.withdraw_report(self._state.name), FAREWELL_SECONDS)

    async def _report(self) -> bool:
        """Returns whether the store has it. Runs on the serving thread."""
        member = self._host.member
        report = {
            "version": __version__,
            "address": self._state.address,
            "registrar": self.registrar.why_not_ready() or "",
            "dns": self._dns.problem if self._dns else "",
            "subnet": self._dns.network.subnet if self._dns else "",
            "compiled": member.supervisor.is_compiled if member else None,
            "backup": self.backup.report() if self.backup else None,
            "problems": self._lasting_problems(),
        }
        try:
            was_present = await self._host.serving_store.report(self._state.name, report)
        except EtcdError as error:  # a full store must not keep the host from being ready
            if not self._host.health.is_lost:  # `RunningHost.follow` logs that
                self._reporting.report(error)
            return False
        self._reporting.clear()
        if not was_present:
            self.registrar.restore_entries()  # the others have taken this host for silent
        return True

    async def _note_backups(self) -> None:
        """Let `status` notice when no host writes backups any more."""
        while self._host.member:
            with suppress(EtcdError):
                await self._host.store.note_backup_host(self._state.name)
                return
            await asyncio.sleep(UPKEEP_SECONDS)

    async def _keep_up(self) -> None:
        host, contacted_at, free_memory = self._host, -math.inf, FreeMemory(monotonic)
        while True:
            free_memory.check(resident_bytes)
            await self._restart_if_moved()
            with self._saving.attempt(OSError, PkiError):  # a full disk must not end DNS
                await self._renew()
                if monotonic() >= contacted_at + (LOST_CONTACT_SECONDS if host.why_not_ready() else CONTACT_SECONDS):
                    contacted_at = monotonic()
                    await self._contact()
                await self._maintain_member()
            await asyncio.sleep(FOLLOW_SECONDS if host.why_not_ready() else UPKEEP_SECONDS)

    async def _maintain_member(self) -> None:
        if (member := self._host.member) and self._host.health.works:
            self._cut_off.clear()
            await member.maintain(self._host.members)
        elif member and not self._host.health.is_lost and member.port.age > MEMBER_START_SECONDS:
            self._cut_off.report(await member.why_cut_off())
            async with self._host.one_command:  # commands also stop and start the member
                await member.update_peers()

    async def _restart_if_moved(self) -> None:
        state, options = self._state, self._host.options
        if not options.address and await starting.present_address(state, options.join) not in (None, state.local):
            raise Restart

    async def _renew(self) -> None:
        if self._host.member:
            self._host.member.renew()
        elif credentials.is_due(present := read_certificate(self._directory.client.certificate)):
            if problem := credentials.why_unusable(self._directory):
                self._renewing.report(f"{problem}. {starting.JOIN_AGAIN}")
                return
            try:
                renewed = (await self._host.ask(messages.Renew())).certificate
            except Unreachable as error:
                self._renewing.report(error)
                return
            self._accept_renewal(present, renewed)
        else:
            self._renewing.clear()

    def _accept_renewal(self, present: x509.Certificate, renewed: x509.Certificate) -> None:
        if credentials.is_due(renewed):
            issued = renewed.not_valid_after_utc - credentials.LIFETIME
            clocks = f"this host's clock says {credentials.now():%F}, and that of a member's host {issued:%F}"
            self._renewing.report(f"{clocks}. Set the clocks, as with NTP")
        else:
            self._renewing.clear()
        if credentials.is_improvement(renewed, present):
            replace_file(self._directory.client.certificate, credentials.text_of(renewed).encode())
            log.info("the certificate was renewed")

    async def _contact(self) -> None:
        """Another agent knows whether this host was removed, and where the members are if all have changed."""
        try:
            known = await self._claim_address()
        except (Removed, Duplicate, Superseded):
            raise
        except AgentError as error:
            if not self._state.others:
                self._contacting.clear()
            elif self._host.health.is_lost:
                self._claiming.report(error)
            else:
                self._contacting.report(error)
            return
        self._contacting.clear()
        self._claiming.clear()
        if self._host.health.is_lost or not self._host.members:
            # The other agent may know less than this one. The cluster's next response drops those that are gone.
            self._host.use([*{*known.voters, *self._state.voters}], [*{*known.learners, *self._state.learners}])

    async def _claim_address(self) -> messages.HostList:
        state, join = self._state, self._host.options.join or ""
        if self._host.member:
            return await self._host.member.claim_address(join)
        if self._host.why_not_ready() is None:
            with suppress(Unreachable):  # thousands of hosts that stay where they are must not all ask the same agent
                return await self._host.ask(presence.claim_of(state))
        greetings = await presence.greet(self._directory, state, [*state.others, join])
        return await presence.ask_first(self._directory, greetings, presence.claim_of(state))

    async def _maintain_apps(self) -> None:
        while True:
            with self._updating_apps.attempt(AgentError, OSError, PkiError):
                await self.apps.maintain()
            await asyncio.sleep(APPS_SECONDS)
            if self._host.member and self._host.health.works:
                await self._host.member.reconcile_users()
