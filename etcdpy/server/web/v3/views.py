"""The routes below `/ui/v3`: who may use them, and their parameters."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from etcdpy.server.login.policy import V3_API, Api, Policy
from etcdpy.server.v2.auth import model as v2
from etcdpy.server.v2.auth.check import may_administrate
from etcdpy.server.v3.state_machine import VersionedStateMachine, alarm_name
from etcdpy.server.web.access import Refusal, Viewer
from etcdpy.server.web.parameters import key_in, number_in
from etcdpy.server.web.v3 import leases, revisions, tree
from etcdpy.server.web.v3.readable import Readable, Span


class V3Views:
    """While only v2 has authentication, only its root may see v3, as in the API. `now_ns` is the cluster's time."""

    def __init__(
        self, machine: VersionedStateMachine, v2_users: v2.AuthState, policy: Policy, now_ns: Callable[[], int]
    ) -> None:
        self._machine = machine
        self._v2_users = v2_users
        self._policy = policy
        self._now_ns = now_ns

    def login(self, viewer: Viewer) -> Mapping[str, Any]:
        return {"is_enabled": self._machine.auth.enabled, "user": viewer.v3, "is_admitted": self._admits(viewer)}

    def has_keys_for(self, viewer: Viewer) -> bool:
        """True also for a guest who might see keys after a login."""
        if not self._admits(viewer):
            return self._machine.auth.enabled
        return next(self._readable(viewer).records(self._machine.store.keys.living, Span()), None) is not None

    def alarms(self) -> list[Mapping[str, str]]:
        """They are no secret: `/health` names them."""
        return [{"member": f"{member:x}", "kind": alarm_name(kind)} for member, kind in sorted(self._machine.alarms)]

    async def keys(self, viewer: Viewer, query: Mapping[str, str]) -> object:
        """`?prefix=KEY&from=KEY&to=KEY`"""
        part = Span(key_in(query, "from"), key_in(query, "to") or None)
        return await viewer.in_steps(
            tree.page(self._machine.store, self._readable(viewer), key_in(query, "prefix"), part)
        )

    def changes(self, viewer: Viewer, query: Mapping[str, str]) -> object:
        """`?prefix=KEY&since=REVISION`. With another `access`, the user may see other keys."""
        readable, keys, prefix = self._readable(viewer), self._machine.store.keys, key_in(query, "prefix")
        return {
            "keys": tree.changed_keys(keys, readable, prefix, number_in(query, "since")),
            "count": readable.count(keys.living, Span.of_prefix(prefix)),
            "revision": keys.revision,
            "access": self._machine.auth.revision,
        }

    async def search(self, viewer: Viewer, query: Mapping[str, str]) -> object:
        """`?prefix=KEY&text=web`"""
        return await viewer.in_steps(
            tree.search(self._machine.store, self._readable(viewer), key_in(query, "prefix"), query.get("text", ""))
        )

    def revisions(self, viewer: Viewer, query: Mapping[str, str]) -> object:
        """`?key=KEY&newest=REVISION&chosen=REVISION`"""
        key = key_in(query, "key")
        if key not in self._readable(viewer):
            raise Refusal(403, "permission denied")
        return revisions.revisions(
            self._machine.store.keys, key, number_in(query, "newest"), number_in(query, "chosen")
        )

    async def leases(self, viewer: Viewer, query: Mapping[str, str]) -> object:
        """`?text=694d&skip=100`"""
        readable, machine = self._readable(viewer), self._machine
        now_ns = 0 if machine.is_stopped else self._now_ns()
        text = query.get("text", "").lower()
        steps = leases.page(machine.store.keys.leases, readable, text, number_in(query, "skip"), now_ns)
        return await viewer.in_steps(steps, 24 * len(machine.store.keys.leases))

    def users(self, viewer: Viewer, query: Mapping[str, str]) -> object:
        """A user without the role root sees only itself and its roles."""
        self._admit(viewer)
        auth = self._machine.auth
        sees_all = not auth.enabled or auth.is_administrator(viewer.v3)
        users = {name: user.roles for name, user in sorted(auth.users.items()) if sees_all or name == viewer.v3}
        roles = [
            {"role": name, "permissions": [[one.kind, one.key.hex(), one.end.hex()] for one in permissions]}
            for name, permissions in sorted(auth.roles.items())
            if sees_all or name in users.get(viewer.v3, ())
        ]
        return {"users": list(users.items()), "roles": roles, "sees_all": sees_all}

    def _admits(self, viewer: Viewer) -> bool:
        return all(
            viewer.v3 if api is Api.V3 else may_administrate(self._v2_users, viewer.v2)
            for api in self._policy.guards(V3_API)
        )

    def _admit(self, viewer: Viewer) -> None:
        if not self._admits(viewer):
            raise Refusal

    def _readable(self, viewer: Viewer) -> Readable:
        self._admit(viewer)
        return Readable.of_user(self._machine.auth, viewer.v3)
