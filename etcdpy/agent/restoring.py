"""`agent restore`: makes this host the only member of a cluster with a backup's data.

The data may go back in time, but access must not. So the roster is the merge of all that can be found: the backup's,
this host's, and those of the agents that respond. Server hosts that are down add theirs when they rejoin.

Everything is prepared in a scratch directory, so a refusal or a bad backup changes nothing. `epochs.py` describes the
commit, and how the other server hosts follow."""

from __future__ import annotations

import asyncio
import stat
import time
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from cluster.start.bootstrap import InitialCluster
from etcdpy.agent import epochs, starting
from etcdpy.agent.addresses import peer_url
from etcdpy.agent.backup import identity
from etcdpy.agent.backup.identity import Identity
from etcdpy.agent.directory import Directory, Role, State, replace_file
from etcdpy.agent.errors import AgentError
from etcdpy.agent.protocol import calls, messages, versions
from etcdpy.agent.store import Store
from etcdpy.agent.trust import credentials
from etcdpy.agent.trust.roster import Roster
from etcdpy.base.pki.files import DIRECTORY_MODE, read_certificate, read_pair
from etcdpy.client import EtcdError
from etcdpy.recovery.archive.folder import is_archive, timelines
from etcdpy.recovery.history_choice import THE_END, Until
from etcdpy.recovery.restore import restore as restore_member
from etcdpy.recovery.snapshot_file import is_from_etcd, no_progress, read_status
from etcdpy.server.etcd_files.snapshot.file import Progress
from etcdpy.server.revision_jump import clock_bump


def restore(
    directory: Directory,
    source: Path,
    options: starting.Options,
    until: Until = THE_END,
    progress: Progress = no_progress,
) -> list[str]:
    """Restore into a locked directory, and return lines for the user. Raises AgentError, PkiError, and the errors of
    `etcdpy.recovery.restore`."""
    source.stat()
    saved = directory.load()
    if saved is None:
        directory.refuse_foreign_files()
        directory.drop_restoring()
    else:
        epochs.finish_entering(directory, saved)
    if directory.data.is_mount():
        raise AgentError(f"{directory.data} is a mount point, so it can't be set aside. Mount {directory.path} instead")
    existing = saved if saved is not None and saved.role.is_in_cluster else None
    if existing is not None and existing.behind_nat and not (options.address or options.advertise_address):
        options = options._replace(advertise_address=existing.address)
    lines: list[str] = []
    known = _identities(directory, existing, source, lines.append)
    here = asyncio.run(starting.locate(directory, existing, options))
    try:
        draft = _Draft(directory, known, lines.append, keeps_key=existing is not None)
        asyncio.run(draft.consult_survivors(here))
        state = draft.admit(here)
        draft.restore_data(state, source, until, progress)
        draft.install_credentials(state)
    except BaseException:
        directory.drop_restoring()
        raise
    directory.save(state)
    if aside := epochs.finish_entering(directory, state):
        lines.append(f"The member's previous data is now in {aside}.")
    credentials.renew_own(directory, state, read_pair(directory.authority))
    return [*lines, *draft.unconfirmed_access(), *draft.next_steps(state)]


def _identities(
    directory: Directory, existing: State | None, source: Path, tell: Callable[[str], object]
) -> list[Identity]:
    """Return what the backup and this host know about the cluster. All have the same CA."""
    known = _identity_in(source, tell)
    if existing is None:
        return known
    own = read_certificate(directory.authority.certificate).public_key()
    if any(one.certificate.public_key() != own for one in known):
        raise AgentError(
            f"{source} is the backup of another cluster than {directory.path}. Check the path, or move"
            f" {directory.path} away to restore it on this host"
        )
    if existing.role.has_member:
        return [*known, Identity.of_host(directory, existing)]
    if not known:
        raise AgentError(
            f"neither {source} nor this client host has the CA key. Restore on a server host, or move {directory.path}"
            " away to create a new CA"
        )
    return known


def _identity_in(source: Path, tell: Callable[[str], object]) -> list[Identity]:
    if not is_archive(source):
        return []
    backup = source.resolve().parent if timelines(source) == [source] else source
    folders = identity.folders_in(backup)
    if len(folders) > 1:
        names = ", ".join(folder.name for folder in folders)
        raise AgentError(f"{backup} contains the CAs of several clusters: {names}. Move all but one away")
    for folder in folders:
        if backup.stat().st_mode & stat.S_IWOTH:
            raise AgentError(f"every user can write to {backup}. If you trust its CA, run `chmod 700` on it")
        if backup.stat().st_mode & stat.S_IWGRP:
            tell(f"Warning: the group of {backup} could have replaced its CA. Run `chmod 700` on it.")
        if backup.stat().st_mode & folder.stat().st_mode & (stat.S_IXGRP | stat.S_IXOTH):
            tell(f"Warning: other users may be able to read the CA key in {backup}. Run `chmod 700` on it.")
    return [identity.read(folder) for folder in folders]


def _revision_bump(source: Path) -> int:
    """Make the revision of a file in etcd's format jump like any other. With one member, this clock may decide."""
    if not (source.is_file() and is_from_etcd(source)):
        return 0
    return clock_bump(read_status(source).revision, time.time_ns())


class _Draft:
    """The restored host's credentials, roster and data, in the scratch directory."""

    def __init__(
        self, directory: Directory, known: list[Identity], tell: Callable[[str], object], *, keeps_key: bool
    ) -> None:
        self._directory = directory
        self._tell = tell
        self._keeps_key = keeps_key
        self._has_new_authority = not known
        self._has_known_address = False
        self._servers = {id for one in known for id in one.servers}
        self._epochs = [one.epoch for one in known]
        self._running: set[str] = set()
        self._scratch = scratch = Directory(directory.restoring)
        scratch.path.mkdir(DIRECTORY_MODE)
        if known:
            replace_file(scratch.authority.key, known[0].key.encode())
            replace_file(scratch.authority.certificate, credentials.text_of(known[0].certificate).encode())
        else:
            credentials.create_authority(scratch)
        self._authority = read_pair(scratch.authority)
        key = read_pair(directory.client).key if keeps_key else credentials.new_key()
        replace_file(scratch.client.key, credentials.text_of_key(key).encode())
        credentials.renew_client(scratch, credentials.ROOT, self._authority)
        self._id = credentials.own_id(scratch)
        self._roster = Roster(scratch, self._authority)
        self._roster.merge(entry for one in known for entry in one.roster)

    async def consult_survivors(self, here: State) -> None:
        """Merge what the running agents know, without changing them. Raises AgentError if the cluster still works."""
        asked = {"", here.address}
        found = {*here.others, *(host.address for host in self._roster.present if host.id in self._servers)}
        while addresses := found - asked:
            asked |= addresses
            await asyncio.gather(*(calls.verify_clock(one, self._authority.certificate) for one in addresses))
            greetings = await calls.ask_all(self._scratch, addresses, messages.Hello())
            for address, greeting in greetings.items():
                self._note(address, greeting)
                found.update(greeting.voters)
            await self._refuse_working_cluster(addresses)
            for response in (await calls.ask_all(self._scratch, greetings, messages.Exchange([]))).values():
                self._roster.merge(response.hosts)
        self._servers.update(host.id for host in self._roster.present if host.address in found)

    def _note(self, address: str, greeting: messages.Greeting) -> None:
        if greeting.protocol < versions.EPOCHS:
            raise AgentError(f"the agent at {address} is too old to follow a restore. Stop it, and upgrade it")
        if greeting.host == self._id:
            raise AgentError(f"{self._directory.path} is a copy of the agent that runs at {address}. Stop that one")
        if greeting.removed:
            self._roster.remove(self._id)
        self._epochs.append(greeting.epoch)
        self._running.add(greeting.host or "")

    async def _refuse_working_cluster(self, addresses: Collection[str]) -> None:
        async def voters_at(address: str) -> list[str]:
            async with Store(self._scratch, [address], calls.CALL_SECONDS) as store:
                with suppress(EtcdError):
                    return [member.name for member in await store.members() if not member.is_learner]
            return []

        for voters in await asyncio.gather(*map(voters_at, addresses)):
            if voters:
                raise AgentError(
                    "the cluster still has a quorum, and a restore would discard its newer data. If you want that,"
                    f" first stop the agents on {', '.join(sorted(voters))}. To add this host, join with a token. To"
                    " test the backup, use a machine that is not in the cluster, and can't reach it"
                )

    def admit(self, here: State) -> State:
        """Enter this host into the roster, and return its state as the only member of a new epoch."""
        if self._roster.is_removed(self._id):
            raise AgentError(
                f"this host was removed from the cluster. Restore on another host, or move {self._directory.path} away"
            )
        known = {host.address for host in self._roster.present if host.id in (self._id, *self._servers)}
        self._has_known_address = here.address in known
        for other in self._roster.named(here.name):
            if other.id == self._id:
                continue
            if other.id in self._running or other.id not in self._servers:
                raise AgentError(f"the host at {other.address} has the name {other.name}. Choose another --name")
            self._roster.remove(other.id)
            self._tell(f"This host replaces {other.name} at {other.address}, which is revoked with its applications.")
        self._roster.record(self._id, here.name, here.address)
        return replace(
            here,
            role=Role.MEMBER,
            voters=[here.address],
            learners=[],
            peers={credentials.peer_name(self._id): self._id},
            epoch=epochs.next_epoch(self._epochs),
            is_entering_epoch=True,
            superseded=sorted(self._servers - {self._id}),
        )

    def restore_data(self, state: State, source: Path, until: Until, progress: Progress) -> None:
        """The epoch gives the cluster a new id, so that old members can't talk to it."""
        urls = {state.name: (peer_url(credentials.peer_name(self._id)),)}
        initial = InitialCluster(state.name, urls, f"epoch-{state.epoch}")
        bump = _revision_bump(source)
        data = epochs.restored_data(self._directory, state.epoch)
        restore_member(source, initial, data, until=until, bump_revision=bump, progress=progress, tell=self._tell)

    def install_credentials(self, state: State) -> None:
        """Copy what the new role needs. Until the commit, the host keeps its old role, and can start with it."""
        directory, scratch = self._directory, self._scratch
        files = list(zip(scratch.authority, directory.authority, strict=True))
        if not self._keeps_key:
            directory.save(State(state.name, state.address))
            directory.set_data_aside()
            directory.drop_credentials()
            files += zip(scratch.client, directory.client, strict=True)
        for prepared, path in files:
            replace_file(path, prepared.read_bytes())
        Roster(directory, self._authority).merge(self._roster.entries)

    def unconfirmed_access(self) -> list[str]:
        """List who has access if no running agent has added its removals, because the backup may be stale."""
        hosts = {host.name for host in self._roster.present if host.id != self._id}
        apps = {grant.name for grant in self._roster.grants if not grant.is_removed}
        return [
            f"These {kind} have access: {', '.join(sorted(names))}. If you removed any after the backup, do so again."
            for kind, names in (("hosts", hosts), ("applications", apps))
            if names and not self._running
        ]

    def next_steps(self, state: State) -> list[str]:
        lines = [f"Restored the cluster, with {state.name} at {state.address} as its only member. Now start the agent."]
        if self._has_new_authority:
            return [
                *lines,
                "Warning: the backup contains no CA, so the cluster has a new one. All existing hosts and applications"
                " are locked out, and old members keep serving their own data.",
                "To keep their credentials, run `etcdpyctl agent leave --force` here, and then restore a --backup-dir,"
                " or restore this backup on a surviving server host.",
                "Otherwise, run `etcdpyctl agent leave --force` on each other host, join it with a new token, and add"
                " its applications again.",
            ]
        if names := sorted(host.name for host in self._roster.present if host.id in state.superseded):
            when = f"once you restart one of their agents with --join {state.address}"
            if self._has_known_address:
                when = "as soon as this host's agent reaches them"
            lines += [
                f"These server hosts set their data aside and rejoin {when}: {', '.join(names)}.",
                "Until then, any that are running may serve the old data. Remove those that are lost with `etcdpyctl"
                " agent remove`.",
            ]
        return [*lines, f"If a host doesn't find the cluster, restart its agent with --join {state.address}."]
