"""Keeps the certificates from `etcdpyctl agent app add` to the rights of their users.

Without authentication, any valid certificate has all rights, and in v2, one without a user has those of a guest. A
member may be in such a state because it is behind, or was restored from an old backup. So an application has
connections only while this member's own state limits it. Its certificate is known by the form of its name."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Container, Iterable
from typing import Final, Protocol

from cluster.tls.certificate import common_name

ID_DIGITS: Final = 16

_USER: Final = re.compile(rf"app@([^@]+)@[0-9a-f]{{{ID_DIGITS}}}")


def user_of(application: str, key_id: str) -> str:
    """Also the name of its role, and the common name of its certificate."""
    return f"app@{application}@{key_id[:ID_DIGITS]}"


def application_of(user: str) -> str | None:
    return match[1] if (match := _USER.fullmatch(user)) else None


def why_auth_must_stay(roles: Iterable[str]) -> str | None:
    """Requests that are under way would get all rights, and later ones none."""
    for role in roles:
        if name := application_of(role):
            return (
                f"the application {name} needs authentication. First run `etcdpyctl agent app remove {name}`, or, in a"
                f" cluster without agents, delete the role {role}"
            )
    return None


class AuthState(Protocol):
    @property
    def enabled(self) -> bool: ...
    @property
    def users(self) -> Container[str]: ...
    @property
    def roles(self) -> Container[str]: ...


class ApplicationConnections:
    def __init__(self, *apis: AuthState) -> None:
        self._apis = apis
        self._open: dict[str, list[asyncio.Transport]] = {}

    def admit(self, transport: asyncio.Transport) -> str | None:
        """Returns the reason if the new connection must be refused."""
        user = common_name(transport.get_extra_info("peercert") or {})
        if application_of(user):
            if not self._is_limited(user):
                return f"{user!r} needs its user, its role and authentication in both APIs"
            self._open.setdefault(user, []).append(transport)
        return None

    def review(self) -> None:
        """Ends the connections that would be refused now, and forgets those that have ended."""
        for user in [*self._open]:
            transports = [one for one in self._open.pop(user) if not one.is_closing()]
            if not self._is_limited(user):
                for transport in transports:
                    transport.abort()
            elif transports:
                self._open[user] = transports

    def _is_limited(self, user: str) -> bool:
        return all(api.enabled and user in api.users and user in api.roles for api in self._apis)
