"""Users, roles, and enabling authentication, for asyncio."""

from __future__ import annotations

from collections.abc import Iterable

from etcdpy.client import cluster
from etcdpy.client.aio.connections import Connections
from etcdpy.client.session import Session
from etcdpy.client.values import Role, User


class AsyncUsers:
    """User management for the v2 API, available as `client.users`."""

    def __init__(self, session: Session, connections: Connections) -> None:
        self._session = session
        self._run = connections.run

    async def list(self) -> list[User]:
        """List all users."""
        return await self._run(cluster.users(self._session))

    async def get(self, name: str) -> User:
        """Return one user. Raises `EtcdError` if the user does not exist."""
        return await self._run(cluster.user(self._session, name))

    async def add(self, name: str, password: str, *, roles: Iterable[str] = ()) -> User:
        """Create and return a user. Raises `EtcdError` if the user already exists."""
        return await self._run(cluster.add_user(self._session, name, password, [*roles]))

    async def remove(self, name: str) -> None:
        """Delete a user."""
        await self._run(cluster.remove(self._session, "users", name))

    async def set_password(self, name: str, password: str) -> User:
        """Change a user's password. Raises `EtcdError` if the user does not exist."""
        return await self._run(cluster.set_password(self._session, name, password))

    async def grant(self, name: str, *roles: str) -> User:
        """Grant roles to a user, and return the updated user."""
        return await self._run(cluster.change_user(self._session, name, grant=roles))

    async def revoke(self, name: str, *roles: str) -> User:
        """Revoke roles from a user, and return the updated user."""
        return await self._run(cluster.change_user(self._session, name, revoke=roles))


class AsyncRoles:
    """Role management for the v2 API, available as `client.roles`."""

    def __init__(self, session: Session, connections: Connections) -> None:
        self._session = session
        self._run = connections.run

    async def list(self) -> list[Role]:
        """List all roles."""
        return await self._run(cluster.roles(self._session))

    async def get(self, name: str) -> Role:
        """Return one role. Raises `EtcdError` if the role does not exist."""
        return await self._run(cluster.role(self._session, name))

    async def add(self, name: str) -> Role:
        """Create and return a role with no permissions."""
        return await self._run(cluster.change_role(self._session, name, permissions=cluster.NO_PERMISSIONS))

    async def remove(self, name: str) -> None:
        """Delete a role."""
        await self._run(cluster.remove(self._session, "roles", name))

    async def grant(self, name: str, pattern: str, *, read: bool = False, write: bool = False) -> Role:
        """Grant a role access to keys, and return the updated role.

        Args:
            pattern: A key, or a prefix followed by `*`.

        Raises:
            ValueError: Neither `read` nor `write` is set.
        """
        granted = cluster.permissions(pattern, read=read, write=write)
        return await self._run(cluster.change_role(self._session, name, grant=granted))

    async def revoke(self, name: str, pattern: str, *, read: bool = False, write: bool = False) -> Role:
        """Revoke a permission, and return the updated role. The arguments are the same as for `grant`."""
        revoked = cluster.permissions(pattern, read=read, write=write)
        return await self._run(cluster.change_role(self._session, name, revoke=revoked))


class AsyncAuth:
    """The authentication setting of the v2 API, available as `client.auth`."""

    def __init__(self, session: Session, connections: Connections) -> None:
        self._session = session
        self._run = connections.run

    async def enable(self) -> None:
        """Turn on authentication. The user `root` must exist."""
        await self._run(cluster.enable_auth(self._session, enable=True))

    async def disable(self) -> None:
        """Turn off authentication."""
        await self._run(cluster.enable_auth(self._session, enable=False))

    async def enabled(self) -> bool:
        """Return whether authentication is on."""
        return await self._run(cluster.auth_is_enabled(self._session))
