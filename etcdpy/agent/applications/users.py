"""Makes the users and roles of both APIs follow the roster, once the cluster has had an application.

Each run compares the two, so it also completes an interrupted one, and repairs a restored store. It never changes a
user that the operator has given a role. Clients log in by their certificates, and nobody knows the passwords.

An agent that can't reach the others has an old roster, and would "repair" a user that they have deleted. So before a
user goes, the id of its key gets a *tombstone* in the store. Whoever sees that the user is missing also sees why."""

from __future__ import annotations

import asyncio
import random
import secrets
from collections.abc import Collection, Mapping
from typing import Final, NamedTuple

from etcdpy.agent.applications.permissions import READ, v2_permissions, v3_permissions
from etcdpy.agent.store import Store
from etcdpy.agent.trust.credentials import PLAIN_PREFIX, ROOT
from etcdpy.agent.trust.entries import Host
from etcdpy.agent.trust.grants import Grant, Rights
from etcdpy.agent.trust.roster import Roster
from etcdpy.client import EtcdError, Unavailable, cluster
from etcdpy.client.v3.values import key_range
from etcdpy.server.login.applications import ID_DIGITS

HOSTS: Final = "agent-hosts"
"""The role of plain hosts."""
TOMBSTONES: Final = "agent-removed"
"""A role of v3 that nobody has, with a permission for each tombstone. Any host could forge or delete a key instead."""
GUEST: Final = "guest"
"""v2's role for a certificate that is no user. Unless it exists, enabling authentication gives it all keys."""
ALL_KEYS: Final = Rights(("",), is_read_only=False)
RETRIES: Final = 8
RETRY_SECONDS: Final = 0.5


class Accounts(NamedTuple):
    """What the store has."""

    v2_users: Mapping[str, Collection[str]]
    """With their roles."""
    v2_roles: Collection[str]
    v3_users: Collection[str]
    v3_roles: Collection[str]
    is_v2_enabled: bool
    is_v3_enabled: bool
    has_open_guest: bool
    tombstones: Collection[bytes]

    @property
    def names(self) -> set[str]:
        return {*self.v2_users, *self.v2_roles, *self.v3_users, *self.v3_roles}


def _tombstone(key_id: str) -> bytes:
    """With the part of the id that also ends the name of an application's user."""
    return f"/_agent/removed/{key_id[:ID_DIGITS]}".encode()


class Users:
    """All methods raise EtcdError."""

    def __init__(self, store: Store, roster: Roster) -> None:
        self._v2, self._v3, self._roster = store.v2, store.v3, roster
        self._one_change = asyncio.Lock()

    async def read(self) -> Accounts:
        roles = await self._v2.roles.list()
        return Accounts(
            {user.name: user.roles for user in await self._v2.users.list()},
            {role.name for role in roles},
            {*(await self._v3.call("Auth.UserList")).get("users", ())},
            v3_roles := {*(await self._v3.call("Auth.RoleList")).get("roles", ())},
            await self._v2.auth.enabled(),
            (await self._v3.call("Auth.AuthStatus")).get("enabled", False),
            any(role.read or role.write for role in roles if role.name == GUEST),
            await self._read_tombstones() if TOMBSTONES in v3_roles else (),  # last, because they are written first
        )

    async def _read_tombstones(self) -> set[bytes]:
        return {one["key"] for one in (await self._v3.call("Auth.RoleGet", role=TOMBSTONES)).get("perm", ())}

    async def _add_tombstones(self, key_ids: Collection[str], found: Accounts) -> None:
        if key_ids and TOMBSTONES not in found.v3_roles:
            await self._v3.call("Auth.RoleAdd", name=TOMBSTONES)
        for key in {*map(_tombstone, key_ids)}.difference(found.tombstones):
            await self._v3.call("Auth.RoleGrantPermission", name=TOMBSTONES, perm={"permType": READ, "key": key})

    async def has_all_keys(self, user: str, found: Accounts) -> bool:
        """Whether the operator has left this host the rights that it would pass on to an application."""
        in_v2 = not found.is_v2_enabled or {HOSTS, ROOT} & {*found.v2_users.get(user, ())}
        in_v3 = not found.is_v3_enabled or {HOSTS, ROOT} & await self._v3_roles_of(user, found)
        return bool(in_v2 and in_v3)

    async def is_administrator(self, user: str) -> bool:
        found = await self.read()
        return ROOT in found.v2_users.get(user, ()) or ROOT in await self._v3_roles_of(user, found)

    async def reconcile_after_join(self) -> None:
        """The roster forgets its last application after two years, but the users stay."""
        if self._roster.grants or HOSTS in (await self._v3.call("Auth.RoleList")).get("roles", ()):
            await self.reconcile()

    async def reconcile(self, also_removed: Collection[str] = ()) -> None:
        """It retries, because another host may be making the same changes."""
        async with self._one_change:
            for _ in range(RETRIES):
                try:
                    return await self._reconcile(also_removed)
                except Unavailable:
                    raise
                except EtcdError:
                    await asyncio.sleep(random.uniform(0, RETRY_SECONDS))
            return await self._reconcile(also_removed)

    async def _reconcile(self, also_removed: Collection[str]) -> None:
        found = await self.read()
        for grant in self._roster.grants:
            if not grant.is_removed and _tombstone(grant.id) in found.tombstones:
                self._roster.remove(grant.id)
        hosts, grants = self._roster.hosts, self._roster.grants
        await self._delete_removed(hosts, grants, also_removed, found)
        await self._add_present(hosts, grants, found)

    async def _delete_removed(
        self, hosts: Collection[Host], grants: Collection[Grant], also_removed: Collection[str], found: Accounts
    ) -> None:
        names = found.names
        removed = [host.id for host in hosts if host.removed_for and PLAIN_PREFIX + host.name in names]
        removed += [grant.id for grant in grants if grant.is_removed]
        await self._add_tombstones([*removed, *(user[-ID_DIGITS:] for user in also_removed)], found)
        for name in {*also_removed, *(grant.user for grant in grants if grant.is_removed)}:
            await self._remove_role(name, found)
            # Without its user, a request that is under way would be v2's guest.
            await self._remove_user(name, found, keeps_v2=found.has_open_guest)
        present = {PLAIN_PREFIX + host.name for host in hosts if host.is_present}
        for name in {PLAIN_PREFIX + host.name for host in hosts if host.removed_for} - present:
            if await self._v3_roles_of(name, found) == {HOSTS}:
                await self._v3.call("Auth.UserDelete", name=name)
            if [*found.v2_users.get(name, ())] == [HOSTS]:
                await self._v2.users.remove(name)

    async def _add_present(self, hosts: Collection[Host], grants: Collection[Grant], found: Accounts) -> None:
        present = [grant for grant in grants if not grant.is_removed]
        if not present and HOSTS not in found.v3_roles:
            return
        await self._add_role(HOSTS, ALL_KEYS, found)
        for host in hosts:
            # A host stays in the roster: while users are disabled, any other could write its tombstone.
            if host.is_present and _tombstone(host.id) not in found.tombstones:
                await self._add_user(PLAIN_PREFIX + host.name, HOSTS, found)
        for grant in present:
            await self._add_role(grant.user, grant.rights, found)
            await self._add_user(grant.user, grant.user, found)
        if present:
            await self._enable(found)

    async def _enable(self, found: Accounts) -> None:
        """v3 first: while only v2 has users, plain hosts could not use v3."""
        await self._add_user(ROOT, ROOT, found)
        if not found.is_v3_enabled:
            await self._v3.call("Auth.UserGrantRole", user=ROOT, role=ROOT)
            await self._v3.call("Auth.AuthEnable")
        if not found.is_v2_enabled:
            if GUEST not in found.v2_roles:
                await self._v2.roles.add(GUEST)
            await self._v2.auth.enable()

    async def _add_role(self, name: str, rights: Rights, found: Accounts) -> None:
        """v2 needs only one request, so it comes last, and marks the role as complete. The same holds for a user."""
        if name in found.v2_roles and name in found.v3_roles:
            return
        if name not in found.v3_roles:
            await self._v3.call("Auth.RoleAdd", name=name)
        for prefix, kind in v3_permissions(rights).items():
            permission = {"permType": kind, **key_range(prefix, prefix=True)}
            await self._v3.call("Auth.RoleGrantPermission", name=name, perm=permission)
        if name not in found.v2_roles:
            patterns = {"kv": v2_permissions(rights)}
            await self._v2.run(cluster.change_role(self._v2.session, name, permissions=patterns))

    async def _add_user(self, name: str, role: str, found: Accounts) -> None:
        if name in found.v2_users and name in found.v3_users:
            return
        password = secrets.token_urlsafe(32)
        if name not in found.v3_users:  # a user without a password can never get one, and root may need it
            login = {"password": password} if name == ROOT else {"options": {"no_password": True}}
            await self._v3.call("Auth.UserAdd", name=name, **login)
        if not await self._v3_roles_of(name, found):
            await self._v3.call("Auth.UserGrantRole", user=name, role=role)
        if name not in found.v2_users:
            await self._v2.run(cluster.change_user(self._v2.session, name, password=password, roles=[role]))

    async def _v3_roles_of(self, name: str, found: Accounts) -> set[str]:
        return {*(await self._v3.call("Auth.UserGet", name=name)).get("roles", ())} if name in found.v3_users else set()

    async def _remove_role(self, name: str, found: Accounts) -> None:
        if name in found.v3_roles:
            await self._v3.call("Auth.RoleDelete", role=name)
        if name in found.v2_roles:
            await self._v2.roles.remove(name)

    async def _remove_user(self, name: str, found: Accounts, *, keeps_v2: bool) -> None:
        if name in found.v3_users:
            await self._v3.call("Auth.UserDelete", name=name)
        if name in found.v2_users and not keeps_v2:
            await self._v2.users.remove(name)
