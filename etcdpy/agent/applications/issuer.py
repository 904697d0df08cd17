"""What a host with a member does for applications: it grants, renews, lists and removes them.

A certificate is issued only after its user exists and both APIs check it. Before that, members would refuse it."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final

from cryptography.hazmat.primitives.asymmetric import ec

from etcdpy.agent import presence
from etcdpy.agent.applications.users import GUEST, HOSTS, Accounts, Users
from etcdpy.agent.directory import Directory, State
from etcdpy.agent.errors import AgentError
from etcdpy.agent.protocol import messages, versions
from etcdpy.agent.store import Store
from etcdpy.agent.trust import credentials
from etcdpy.agent.trust.callers import Caller
from etcdpy.agent.trust.grants import Grant, Rights
from etcdpy.agent.trust.roster import Roster
from etcdpy.base.moved import logger_name
from etcdpy.base.pki.certificates import KeyPair
from etcdpy.base.pki.files import read_certificate
from etcdpy.client import EtcdError
from etcdpy.server.login.applications import application_of

log = logging.getLogger(logger_name(__name__))

MOST_OF_HOST: Final = 200
"""So that one host can't fill the roster."""
UPGRADE_FIRST: Final = "applications need version 0.7.0 on all hosts with a member. Upgrade and start their agents"
UPGRADE_FOR_RIGHTS: Final = (
    "--discover, --service and a repeated --prefix need version 0.8.0 on this host and on all server hosts. Upgrade"
    " and start their agents"
)
UPGRADE_FOR_SERVICES: Final = (
    "applications with --service need version 0.8.0 on all hosts, because an older agent would let them capture other"
    " names. Upgrade and start the agent on"
)
FIRST_APP: Final = (
    "The cluster now has users, in both APIs:",
    "- Hosts with a member are the user root. Plain hosts keep all keys, but can no longer change members or users,",
    "  compact, or make backups.",
    "- A certificate from `pki issue` needs a user with its name.",
    "- v3's JSON gateway takes no certificate as a login, so its clients need a user with a password.",
    "- `auth disable` is refused until the last application is removed.",
)


@dataclass
class AppIssuer:
    directory: Directory
    state: State
    authority: KeyPair
    roster: Roster
    store: Store
    users: Users
    exchange: Callable[[], Awaitable[object]]

    @property
    def _grants(self) -> list[Grant]:
        return [grant for grant in self.roster.grants if not grant.is_removed]

    async def list_apps(self, _: messages.ListApps, caller: Caller) -> messages.AppList:
        rows = [[one.name, *one.rights.columns, self.roster.name_of(one.host)] for one in self._grants]
        removed = [one.id for one in self.roster.grants if one.is_removed and one.host == caller.id]
        return messages.AppList(sorted(rows), removed)

    async def issue(self, request: messages.IssueApp, caller: Caller) -> messages.AppIssued:
        """A repeated call has the same result."""
        host, user = caller.id, caller.user
        key = credentials.key_in_request(request.key)
        rights = request.rights
        grant = Grant(credentials.host_id(key), request.name, host, rights)
        await self._refuse_old_agents(rights)
        before = await self.users.read()
        if user != credentials.ROOT and not await self.users.has_all_keys(user, before):
            raise AgentError(
                f"the cluster has users, and {user} lacks the role {HOSTS}, so it can't pass on any keys. Add the"
                " application on a host with a member first, and give this user that role in both APIs"
            )
        await self.exchange()
        self._refuse_conflict(grant)
        self.roster.merge([grant])
        await self.exchange()
        await self.users.reconcile()
        self._refuse_conflict(grant)  # the store may have told of its removal
        log.info("%s on %s has got %s, %s", grant.name, self.roster.name_of(host), *rights.columns)
        # It begins with this host's own certificate, which the members accept even if this clock is days ahead.
        own = read_certificate(self.directory.client.certificate)
        certificate = credentials.certify(self.authority, grant.user, key, own)
        return messages.AppIssued(certificate, self._notes(before))

    async def _refuse_old_agents(self, rights: Rights) -> None:
        """The roster's grants show what all hosts support, even those that are down: older agents can't join later."""
        known = [grant.rights for grant in self._grants]
        members = await self.store.members()
        if not await presence.all_support(versions.APPLICATIONS, self.directory, self.state, members):
            raise AgentError(UPGRADE_FIRST)
        is_first = not rights.is_one_prefix and all(other.is_one_prefix for other in known)
        if is_first and not await presence.all_support(versions.EXTENDED_RIGHTS, self.directory, self.state, members):
            raise AgentError(UPGRADE_FOR_RIGHTS)
        if rights.services and not any(other.services for other in known):
            client_hosts = {host.name for host in self.roster.present} - {member.name for member in members}
            reports = await self.store.reports()
            for name in sorted(client_hosts):
                release = str(reports.get(name, {}).get("version", ""))
                if versions.implied_by_release(release) < versions.RESTRICTED_ENTRIES:
                    raise AgentError(f"{UPGRADE_FOR_SERVICES} {name}, or remove that host")

    def refuse_old_candidate(self, candidate: messages.Candidate, *, has_member: bool) -> None:
        """Raise AgentError if a joining agent is too old to enforce the rights of the existing applications."""
        for grant in self._grants:
            if has_member and candidate.protocol < versions.APPLICATIONS:
                raise AgentError(UPGRADE_FIRST)
            if has_member and candidate.protocol < versions.EXTENDED_RIGHTS and not grant.rights.is_one_prefix:
                raise AgentError(UPGRADE_FOR_RIGHTS)
            if candidate.protocol < versions.RESTRICTED_ENTRIES and grant.rights.services:
                raise AgentError(f"{UPGRADE_FOR_SERVICES} {candidate.name}")

    def _refuse_conflict(self, grant: Grant) -> None:
        grants = self._grants
        for other in grants:
            if other.name == grant.name and other.rights != grant.rights:
                prefixes, access = other.rights.columns
                raise AgentError(
                    f"{grant.name} already has {prefixes}, {access}. Give the same flags or"
                    f" another name, or first run `etcdpyctl agent app remove {grant.name}` on a host with a member"
                )
        if grant in grants:
            return
        if any(entry.id == grant.id for entry in self.roster.entries):
            raise AgentError(f"this key has had another use. Delete apps/{grant.name} in the agent's directory")
        if sum(other.host == grant.host for other in grants) >= MOST_OF_HOST:
            raise AgentError(f"this host has {MOST_OF_HOST} applications, which is its limit. Remove some")
        self.roster.refuse_if_full(grant.id)

    def _notes(self, before: Accounts) -> list[str]:
        """What the first application has changed, and what it has not."""
        if before.is_v2_enabled and before.is_v3_enabled and HOSTS in before.v2_roles:
            return []
        hosts = (credentials.PLAIN_PREFIX + host.name for host in self.roster.present)
        own = [name for name in hosts if name in before.names and HOSTS not in before.v2_users.get(name, ())]
        notes = [*FIRST_APP, *(f"- Your user {name} keeps its roles. Its agent needs all keys of v2." for name in own)]
        return [*notes, f"- v2's role {GUEST} keeps its keys."] if before.has_open_guest else notes

    async def renew(self, request: messages.RenewApp, caller: Caller) -> messages.Renewed:
        """The name comes from the grant, so the old certificate need not be trusted."""
        present, host = request.certificate, caller.id
        key = present.public_key()
        grant = next((one for one in self._grants if (one.id, one.host) == (credentials.host_id(key), host)), None)
        if grant is None or not isinstance(key, ec.EllipticCurvePublicKey):
            raise AgentError("the cluster doesn't know this application on this host. Add it again")
        return messages.Renewed(credentials.certify(self.authority, grant.user, key, present))

    async def remove(self, name: str) -> str:
        """The CRL refuses new connections, and open ones end with their user, even if the roster has lost it."""
        await self.exchange()
        known = [grant for grant in self.roster.grants if grant.name == name]
        for grant in known:
            self.roster.remove(grant.id)
        await self.exchange()
        try:
            users = [user for user in (await self.users.read()).names if application_of(user) == name]
            if not known and not users:
                raise AgentError(f"the cluster has no application named {name!r}. See `etcdpyctl agent app list`")
            await self.users.reconcile(users)
        except EtcdError as error:
            raise AgentError(f"open connections of {name} keep their rights until the cluster works: {error}") from None
        log.info("the application %s was removed", name)
        return f"{name} was removed, and its certificates are revoked."
