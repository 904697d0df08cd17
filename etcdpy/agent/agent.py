"""A running agent: its parts, its regular work, and the commands `leave` and `remove`."""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Any, Final, TypeAlias

from cryptography import x509

from etcdpy import __version__
from etcdpy.agent import addresses, epochs, presence, starting
from etcdpy.agent.applications.files import AppFiles
from etcdpy.agent.applications.issuer import UPGRADE_FIRST
from etcdpy.agent.backup.supervisor import BackupSupervisor
from etcdpy.agent.directory import Directory, Role, State, replace_file
from etcdpy.agent.docker import containers
from etcdpy.agent.docker.dns import DockerDns
from etcdpy.agent.errors import AgentError, Duplicate, Removed, Superseded, Unreachable
from etcdpy.agent.health import Health
from etcdpy.agent.problems import Problem, best_effort
from etcdpy.agent.protocol import calls, commands, messages, versions, wire
from etcdpy.agent.protocol.dispatch import Request, ResponseT, Route, anyone, dispatch
from etcdpy.agent.server_host.member_host import MemberHost, renew_at_start
from etcdpy.agent.serving_thread import ServingThread
from etcdpy.agent.starting import Options
from etcdpy.agent.status import are_backups_stalled, tolerance
from etcdpy.agent.store import REPORT_TTL, Member, Store
from etcdpy.agent.tasks import Tasks
from etcdpy.agent.trust import credentials
from etcdpy.base.pki.certificates import PkiError
from etcdpy.base.pki.files import read_certificate
from etcdpy.client import AsyncClient, EtcdError
from etcdpy.registry.formats import SERVICES
from etcdpy.registry.monitoring import Metric, Monitor
from etcdpy.registry.sweeping import Sweeper
from etcdpy.server.monitoring.health_socket import serve_health
from etcdpy.server.process.free_memory import FreeMemory
from etcdpy.server.process.system import resident_bytes
from etcdpy.server.process.systemd import notify

log = logging.getLogger(__name__)

Service: TypeAlias = Callable[[AsyncClient, str], Coroutine[Any, Any, None]]
"""Gets a client and the host's address, and never ends. It runs on the serving thread."""

FOLLOW_SECONDS: Final = 1.0
"""A host must know a new member before the old ones are gone."""
JOINING_SECONDS: Final = 0.2
UPKEEP_SECONDS: Final = REPORT_TTL / 3
CONTACT_SECONDS: Final = 30.0
LOST_CONTACT_SECONDS: Final = 5.0
APPS_SECONDS: Final = 15.0
ISSUER_SECONDS: Final = 600.0
"""The first application makes a user for each host."""
FAREWELL_SECONDS: Final = 1.0
MEMBER_START_SECONDS: Final = 15.0
"""For this long, a cluster that doesn't respond may only be waiting for this host's member."""
BLOCKED: Final = "the agent is blocked, probably by its disk. Service discovery still works"


class Restart(Exception):
    """The host has changed so much that the agent must begin anew, with the same command line."""


async def run_agent(
    directory: Directory,
    state: State,
    options: Options,
    services: Sequence[Service],
    monitor: Monitor,
    dns: DockerDns | None = None,
) -> None:
    """Returns when the host has left its cluster. Raises Restart and AgentError."""
    if state.role.has_member:
        renew_at_start(directory, state)
    async with Store(directory, state.endpoints) as store:
        agent = Agent(directory, state, options, store, dns)
        try:
            async with monitor(agent.metrics, agent.why_not_ready):
                await agent.run(services)
        except Removed:
            state.role = Role.REMOVED
            directory.save(state)
            directory.drop_credentials()
            raise Restart from None
        except Superseded as news:
            epochs.rejoin(directory, state, news)
            raise Restart from None


async def leave_while_stopped(directory: Directory, *, force: bool) -> str:
    """Starts the member for a moment, because the others may need its vote to remove it."""
    state = directory.load()
    if state is None:
        return f"{directory.path} belongs to no cluster."
    if not state.role.is_in_cluster:
        directory.clear()
        return f"{directory.path} belongs to no cluster now."
    epochs.finish_entering(directory, state)
    if not addresses.is_own(state.local):
        await starting.refuse_copy(directory, state)
    if state.role.has_member:
        renew_at_start(directory, state)
    async with Store(directory, state.endpoints) as store:
        return await Agent(directory, state, Options(), store).run_to_leave(force=force)


class Agent:
    def __init__(
        self, directory: Directory, state: State, options: Options, store: Store, dns: DockerDns | None = None
    ) -> None:
        self._dns = dns
        self._directory = directory
        self._state = state
        self._options = options
        self._store = store
        self._tasks = Tasks()
        self._member_host: MemberHost | None = None
        self._serving = ServingThread()
        self._serving_store = Store(directory, state.endpoints)
        """Like the registrar, it belongs to the serving thread."""
        observer = dns.show if dns else None
        self._registrar = containers.registrar_of(self._serving_store.v2, state, options.network or "", observer)
        self._apps = AppFiles(directory, self._ask_issuer)
        self._backup = BackupSupervisor(directory, state, options.backup_dir) if options.backup_dir else None
        self._routines: list[asyncio.Task[None]] = []
        self._control = wire.Server(partial(dispatch, self._command_routes()))
        self._one_command = asyncio.Lock()
        self._clock = asyncio.get_running_loop().time
        self._changed_at = self._clock()
        self._voters = 0
        self._health = Health.STARTING
        self._members: Sequence[Member] = ()
        self._cut_off = Problem("this host's member doesn't work", "this host's member works")
        self._claiming = Problem("can't tell the cluster this host's address")
        self._saved_membership = (state.voters, state.learners, state.peers)
        self._following = Problem("the cluster doesn't respond", "the cluster responds again")
        self._renewing = Problem("can't renew the certificate")
        self._saving = Problem("can't use the agent's files")
        self._saving_members = Problem("can't use the agent's files")
        self._contacting = Problem("can't contact the other agents", is_normal_at_first=True)
        self._reporting = Problem("can't store this host's report", is_normal_at_first=True)
        self._updating_apps = Problem("can't keep the files of the applications up to date")

    def _lasting_problems(self) -> list[str]:
        """Without a lost cluster and a member that is cut off, which `status` finds out by itself."""
        problems = [self._renewing, self._saving, self._saving_members, self._contacting, self._updating_apps]
        for part in (self._apps, self._member, self._dns):
            if part is not None:
                problems += part.problems
        texts = {problem.lasting for problem in problems}
        if self._dns:
            texts.add(self._dns.network.problem)
        if self._serving.is_main_loop_blocked:
            texts.add(BLOCKED)
        return sorted(filter(None, texts))

    @property
    def _staleness(self) -> str:
        return self._dns.last_known.staleness if self._dns else ""

    @property
    def _member(self) -> MemberHost | None:
        return self._member_host if self._state.role.has_member else None

    async def run(self, services: Sequence[Service]) -> None:
        try:
            with wire.local_socket(self._directory.control) as control:
                async with self._serving_thread(), self._tasks as tasks:
                    self._start_member()
                    tasks.start(self._control.serve(control))
                    tasks.start(serve_health(self._read_from_quorum))
                    for service in services:
                        tasks.start(self._serving.run(partial(service, self._serving_store.v2, self._state.local)))
                    self._start_routines()
                    await self._await_end()
                    await self._control.drain()  # `leave` gets its response
        finally:
            notify("STOPPING=1")

    async def _await_end(self) -> None:
        try:
            await self._tasks.ended
        except Removed:
            if self._member:
                await self._member.await_eviction()
            raise

    async def run_to_leave(self, *, force: bool) -> str:
        async with self._serving_thread(), self._tasks:
            self._start_member()
            deadline = self._clock() + MEMBER_START_SECONDS
            while self._member and self._clock() < deadline:
                with suppress(EtcdError):
                    await self._note_members_to_leave()
                    break
                await asyncio.sleep(JOINING_SECONDS)
            return await self._leave(force=force)

    @asynccontextmanager
    async def _serving_thread(self) -> AsyncIterator[None]:
        async with self._serving:
            try:
                yield
            finally:
                await self._serving.run(self._serving_store.close)

    def why_not_ready(self) -> str | None:
        """The registrar doesn't count, because a host needs no Docker."""
        return BLOCKED if self._serving.is_main_loop_blocked else self._health.why_not_ready()

    def metrics(self) -> list[Metric]:
        expiry = 0.0
        with suppress(PkiError):
            expiry = read_certificate(self._directory.client.certificate).not_valid_after_utc.timestamp()
        return [
            Metric("etcdpy_agent_ready", "1 while the cluster responds to a host in it.", self.why_not_ready() is None),
            Metric("etcdpy_agent_voters", "Voting members, as last seen.", self._voters),
            Metric(
                "etcdpy_agent_certificate_expiry_timestamp_seconds",
                "When this host's certificate expires, since the Unix epoch. 0 if it can't be read.",
                expiry,
            ),
            Metric("etcdpy_agent_stale", "1 while DNS serves stale entries.", bool(self._staleness)),
            *self._registrar.metrics(),
            *(self._backup.progress.metrics() if self._backup else ()),
        ]

    def _start_member(self) -> None:
        if self._state.role.has_member:
            self._member_host = MemberHost(self._directory, self._state, self._store, self._tasks)

    def _start_routines(self) -> None:
        reporting = self._serving.run(self._keep_reporting)
        registering = self._serving.run(partial(containers.register, self._registrar))
        routines = (self._follow(), self._keep_up(), reporting, registering)
        self._routines = [*map(self._tasks.start, (*routines, self._maintain_apps()))]
        if self._member:  # a few hosts are enough
            self._routines.append(self._tasks.start(Sweeper(self._store.v2, SERVICES).run()))
        if self._backup:
            self._routines.append(self._tasks.start(self._backup.run()))

    async def _read_from_quorum(self) -> None:
        """Tries what readiness stands for. Raises TimeoutError, the only error that the image's health check knows."""
        if not self._health.has_started:
            raise TimeoutError
        try:
            await (self._member.local if self._member else self._store).members()
        except EtcdError:
            raise TimeoutError from None

    # Following the members

    async def _follow(self) -> None:
        quiet_until = self._clock() + MEMBER_START_SECONDS
        while True:
            try:
                members = self._members = await self._read_members()
                self._following.clear()
                self._note(members)
                is_listed = self._member is None or await self._member.supervisor.reconcile(members)
                if is_listed and self._health is Health.ALMOST_READY:
                    await self._become_ready()
                self._saving_members.clear()
            except EtcdError as error:
                self._health = self._health.after_cluster_failure()
                if self._health.has_started or self._member is None or self._clock() > quiet_until:
                    self._following.report(error)
            except OSError as error:
                self._saving_members.report(error)
            is_starting = not self._health.has_started and self._clock() < quiet_until
            await asyncio.sleep(JOINING_SECONDS if is_starting else FOLLOW_SECONDS)

    async def _read_members(self) -> list[Member]:
        """Other members say nothing about this one. If they made the host ready, a rolling restart would go on to the
        next host while this member is still down. A learner serves no such read."""
        if self._member and self._state.role is not Role.LEARNER:
            try:
                members = await self._member.local.members()
            except EtcdError:  # `_maintain_member` finds and reports the cause
                if self._health.works:  # at once, because the other members may take seconds to respond
                    self._health = self._health.after_member_failure()
            else:
                self._health = self._health.after_success()
                return members
        members = await self._store.members()
        self._health = self._health.after_member_failure() if self._member else self._health.after_success()
        return members

    def _note(self, members: Sequence[Member]) -> None:
        state = self._state
        if self._member:
            state.peers = self._member.peers_in(members)
        # After a move, the list has this host's former address until its member has published the new one.
        started = {one: state.address if one.name == state.name else one.address for one in members if one.address}
        self._use(
            [address for one, address in started.items() if not one.is_learner],
            [address for one, address in started.items() if one.is_learner],
        )
        if (voters := sum(not member.is_learner for member in members)) != self._voters:
            self._voters = voters
            log.log(logging.WARNING if voters == 2 else logging.INFO, "%s", tolerance(voters, voters))

    def _use(self, voters: Sequence[str], learners: Sequence[str]) -> None:
        state = self._state
        if voters and (sorted(voters), sorted(learners)) != (state.voters, state.learners):
            state.voters, state.learners = sorted(voters), sorted(learners)
            self._changed_at = self._clock()
            self._store.use(state.endpoints)
            self._serving.call(partial(self._serving_store.use, state.endpoints))
        if (membership := (state.voters, state.learners, state.peers)) != self._saved_membership:
            self._directory.save(state)
            self._saved_membership = membership

    async def _become_ready(self) -> None:
        if self._member:
            await self._member.reconcile_users()
        await self._serving.run(self._report)
        self._health = Health.READY
        log.info(
            "%s is ready at %s, %s a member",
            self._state.name,
            self._state.address,
            "with" if self._member else "without",
        )
        notify("READY=1")

    # Regular work

    async def _keep_reporting(self) -> None:
        try:
            while True:
                is_stored = await self._report()
                await asyncio.sleep(UPKEEP_SECONDS if is_stored else FOLLOW_SECONDS)
        finally:
            with suppress(EtcdError, TimeoutError):
                await asyncio.wait_for(self._serving_store.withdraw_report(self._state.name), FAREWELL_SECONDS)

    async def _report(self) -> bool:
        """Returns whether the store has it. Runs on the serving thread."""
        member = self._member
        report = {
            "version": __version__,
            "address": self._state.address,
            "registrar": self._registrar.why_not_ready() or "",
            "dns": self._dns.problem if self._dns else "",
            "subnet": self._dns.network.subnet if self._dns else "",
            "compiled": member.supervisor.is_compiled if member else None,
            "backup": self._backup.report() if self._backup else None,
            "problems": self._lasting_problems(),
        }
        try:
            was_present = await self._serving_store.report(self._state.name, report)
        except EtcdError as error:  # a full store must not keep the host from being ready
            if not self._health.is_lost:  # `_follow` logs that
                self._reporting.report(error)
            return False
        self._reporting.clear()
        if not was_present:
            self._registrar.restore_entries()  # the others have taken this host for silent
        return True

    async def _keep_up(self) -> None:
        contacted_at, free_memory = -math.inf, FreeMemory(self._clock)
        while True:
            free_memory.check(resident_bytes)
            await self._restart_if_moved()
            try:
                await self._renew()
                if self._clock() >= contacted_at + (LOST_CONTACT_SECONDS if self.why_not_ready() else CONTACT_SECONDS):
                    contacted_at = self._clock()
                    await self._contact()
                await self._maintain_member()
                self._saving.clear()
            except (OSError, PkiError) as error:  # a full disk must not end DNS
                self._saving.report(error)
            await asyncio.sleep(FOLLOW_SECONDS if self.why_not_ready() else UPKEEP_SECONDS)

    async def _maintain_member(self) -> None:
        if (member := self._member) and self._health.works:
            self._cut_off.clear()
            await member.maintain(self._members)
        elif member and not self._health.is_lost and member.port.age > MEMBER_START_SECONDS:
            self._cut_off.report(await member.why_cut_off())
            async with self._one_command:  # commands also stop and start the member
                await member.update_peers()

    async def _restart_if_moved(self) -> None:
        state, options = self._state, self._options
        if not options.address and await starting.present_address(state, options.join) not in (None, state.local):
            raise Restart

    async def _renew(self) -> None:
        if self._member:
            self._member.renew()
        elif credentials.is_due(present := read_certificate(self._directory.client.certificate)):
            if problem := credentials.why_unusable(self._directory):
                self._renewing.report(f"{problem}. {starting.JOIN_AGAIN}")
                return
            try:
                renewed = (await self._ask(messages.Renew())).certificate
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
            elif self._health.is_lost:
                self._claiming.report(error)
            else:
                self._contacting.report(error)
            return
        self._contacting.clear()
        self._claiming.clear()
        if self._health.is_lost or not self._members:
            # The other agent may know less than this one. The cluster's next response drops those that are gone.
            self._use([*{*known.voters, *self._state.voters}], [*{*known.learners, *self._state.learners}])

    async def _claim_address(self) -> messages.HostList:
        state, join = self._state, self._options.join or ""
        if self._member:
            return await self._member.claim_address(join)
        if self.why_not_ready() is None:
            with suppress(Unreachable):  # thousands of hosts that stay where they are must not all ask the same agent
                return await self._ask(presence.claim_of(state))
        greetings = await presence.greet(self._directory, state, [*state.others, join])
        return await presence.ask_first(self._directory, greetings, presence.claim_of(state))

    async def _ask(self, request: Request[ResponseT], seconds: float = calls.CALL_SECONDS) -> ResponseT:
        """The host in `--join` comes last, because it may be long gone."""
        state = self._state
        try:
            return await calls.ask_any(self._directory, state.others or state.endpoints, request, seconds)
        except Unreachable:
            if self._options.join is None:
                raise
        return await calls.ask_any(self._directory, [self._options.join], request, seconds)

    # Applications

    async def _maintain_apps(self) -> None:
        while True:
            with self._updating_apps.attempt(AgentError, OSError, PkiError):
                await self._apps.maintain()
            await asyncio.sleep(APPS_SECONDS)
            if self._member and self._health.works:
                await self._member.reconcile_users()

    async def _ask_issuer(self, request: Request[ResponseT]) -> ResponseT:
        """Only one agent gets a request, so its refusal is final."""
        if self._member:
            return await self._member.port.ask_self(request)
        if request.call == messages.ListApps.call:
            return await self._ask(request)
        greetings = await presence.greet(self._directory, self._state, self._state.others)
        if any(greeting.protocol < versions.APPLICATIONS for greeting in greetings.values()):
            raise AgentError(UPGRADE_FIRST)
        return await presence.ask_first(self._directory, greetings, request, ISSUER_SECONDS)

    # Commands

    def _command_routes(self) -> list[Route]:
        """Only the owner of the agent's directory can connect to the control socket."""
        return [
            commands.GetReadiness.route(anyone, self._handle_readiness),
            commands.LeaveCluster.route(anyone, self._handle_leave),
            commands.RemoveHost.route(anyone, self._handle_remove_host),
            commands.AddApp.route(anyone, self._handle_add_app),
            commands.RemoveApp.route(anyone, self._handle_remove_app),
            messages.ListApps.route(anyone, self._handle_list_apps),
        ]

    async def _handle_readiness(self, request: commands.GetReadiness, _: None) -> commands.Readiness:
        return commands.Readiness(self._health.has_started, self._staleness)

    async def _handle_leave(self, request: commands.LeaveCluster, _: None) -> commands.Done:
        async with self._one_command:
            return commands.Done(await self._leave(force=request.force))

    async def _handle_remove_host(self, request: commands.RemoveHost, _: None) -> commands.Done:
        async with self._one_command:
            text = await self._require_member().remove_host(request.name, force=request.force)
            return commands.Done(text + await self._backup_warning())

    async def _handle_add_app(self, request: commands.AddApp, _: None) -> commands.AppAdded:
        async with self._one_command:
            return commands.AppAdded(await self._apps.add(request))

    async def _handle_remove_app(self, request: commands.RemoveApp, _: None) -> commands.Done:
        async with self._one_command:
            text = await self._require_member().port.apps.remove(request.name)
            return commands.Done(text + await self._backup_warning())

    async def _backup_warning(self) -> str:
        with best_effort("can't check the backups", EtcdError):
            if are_backups_stalled(await self._store.reports()):
                return " Warning: the backup is stalled, so restoring it may undo this removal."
        return ""

    async def _handle_list_apps(self, request: messages.ListApps, _: None) -> messages.AppList:
        async with self._one_command:
            return await self._ask_issuer(request)

    def _require_member(self) -> MemberHost:
        if self._member is None:
            raise AgentError("this host has no member. Run the command on a host that has one")
        return self._member

    async def _leave(self, *, force: bool) -> str:
        """The member goes first, because only its removal can be refused. The certificate goes last."""
        text = f"{self._state.name} has left the cluster."
        try:
            await self._prepare_to_leave()
        except Removed:
            pass
        except (AgentError, EtcdError) as error:
            if not force or isinstance(error, Duplicate):
                raise _refusal(error) from None
            text = f"{self._state.name} has left by force. If other members remain, run `etcdpyctl agent remove` there."
        for routine in self._routines:
            await self._tasks.stop(routine)
        with best_effort("this host's services stay registered until their TTL expires", EtcdError):
            await containers.remove_services(self._store.v2, self._state)
        try:
            await self._ask(messages.Leave(), wire.TRANSFER_SECONDS)
        except Removed:
            pass
        except Unreachable:
            text = (
                f"{text} To revoke its certificate, run `etcdpyctl agent remove {self._state.name}` on a member's host."
            )
        if self._member:
            await self._member.stop()
        if (backup := self._options.backup_dir) and self._member_host:
            text = f"{text} {backup} still contains the CA key."
        self._directory.clear()
        self._tasks.end()
        log.info("%s", text)
        return text

    async def _prepare_to_leave(self) -> None:
        """All that can be refused. An agent must be there to revoke the certificate afterwards."""
        if self._member:
            await self._note_members_to_leave()
        if self._member is None or self._state.voters != [self._state.address]:
            await self._ask(presence.claim_of(self._state), wire.TRANSFER_SECONDS)
        if self._member:
            # Plain hosts must first learn of a member that has just joined.
            await asyncio.sleep(self._changed_at + 2 * FOLLOW_SECONDS - self._clock())
            await self._member.remove_own_member()

    async def _note_members_to_leave(self) -> None:
        members = await self._store.members()
        with suppress(OSError):  # the disk may be full, and the file is about to go
            self._note(members)


def _refusal(error: Exception) -> AgentError:
    if isinstance(error, Unreachable | EtcdError):
        return AgentError(f"can't reach the cluster: {error}. Try again, or leave without telling it, with --force")
    return AgentError(str(error))
