"""Users and roles. The API shows no passwords, so users get new ones."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final, NamedTuple

from etcdpy.client import Role, cluster
from etcdpy.client.flow import Flow
from etcdpy.client.session import Session

ROOT: Final = "root"
"""The name of a user and of its role. This role always exists and can't be changed."""


class Accounts(NamedTuple):
    users: Mapping[str, frozenset[str]]
    """The roles of each user."""
    roles: Mapping[str, Role]

    @property
    def labels(self) -> frozenset[str]:
        """Such as `user ann` and `role guest`."""
        return frozenset([*(f"user {name}" for name in self.users), *(f"role {name}" for name in self.roles)])

    def only(self, labels: Collection[str]) -> Accounts:
        return Accounts(
            {name: roles for name, roles in self.users.items() if f"user {name}" in labels},
            {name: role for name, role in self.roles.items() if f"role {name}" in labels},
        )


NOBODY: Final = Accounts({}, {})


class Step(NamedTuple):
    """One request. `kind` is `users` or `roles`. Without `changes`, it removes the user or the role."""

    kind: str
    name: str
    changes: Mapping[str, Any] | None

    def __str__(self) -> str:
        return f"{self.kind.removesuffix('s')} {self.name}"


def read(session: Session) -> Flow[Accounts]:
    """Only root may read this if authentication is on."""
    roles = yield from cluster.roles(session)
    users = yield from cluster.users(session)
    return Accounts(
        {user.name: frozenset(user.roles) for user in users}, {role.name: role for role in roles if role.name != ROOT}
    )


def steps(source: Accounts, destination: Accounts, before: Accounts, passwords: Mapping[str, str]) -> list[Step]:
    """The requests, in their order, that make the users and roles of the destination equal to those of the source.
    `before` has those that were copied earlier: others at the destination don't come from there, and stay."""
    return [
        *(step for role in source.roles.values() for step in _role(role, destination.roles.get(role.name))),
        *(
            step
            for name, roles in source.users.items()
            for step in _user(name, roles, destination.users.get(name), passwords.get(name, ""))
        ),
        *(Step("users", name, None) for name in _gone(source.users, before.users, destination.users)),
        *(Step("roles", name, None) for name in _gone(source.roles, before.roles, destination.roles)),
    ]


def take(session: Session, step: Step) -> Flow[None]:
    if step.changes is None:
        yield from cluster.remove(session, step.kind, step.name)
    elif step.kind == "users":
        yield from cluster.change_user(session, step.name, **step.changes)
    else:
        yield from cluster.change_role(session, step.name, **step.changes)


def _role(wanted: Role, present: Role | None) -> Iterator[Step]:
    if present is None:
        yield Step("roles", wanted.name, {"permissions": _patterns(wanted.read, wanted.write)})
        return
    for verb, more, less in (("grant", wanted, present), ("revoke", present, wanted)):
        read, write = _without(more.read, less.read), _without(more.write, less.write)
        if read or write:
            yield Step("roles", wanted.name, {verb: _patterns(read, write)})


def _user(name: str, wanted: frozenset[str], present: frozenset[str] | None, password: str) -> Iterator[Step]:
    if present is None:
        yield Step("users", name, {"password": password, "roles": sorted(wanted)})
        return
    if granted := sorted(wanted - present):
        yield Step("users", name, {"grant": granted})
    if revoked := sorted(present - wanted):
        yield Step("users", name, {"revoke": revoked})


def _gone(now: Collection[str], before: Collection[str], present: Collection[str]) -> list[str]:
    return [name for name in before if name not in now and name in present]


def _patterns(read: Collection[str], write: Collection[str]) -> dict[str, Any]:
    return {"kv": {"read": [*read], "write": [*write]}}


def _without(patterns: Collection[str], others: Collection[str]) -> list[str]:
    return [one for one in patterns if one not in others]
