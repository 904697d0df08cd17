"""Verifies the passwords of v3's users. All routes share it, and with it one cache and one rate limit."""

from __future__ import annotations

import asyncio
import base64
from typing import Final

from etcdpy.server.login.credentials import Client, Credentials, parse_basic
from etcdpy.server.login.passwords import Passwords
from etcdpy.server.login.rate_limit import RateLimit
from etcdpy.server.login.verifier import Verifier
from etcdpy.server.v3.auth.model import AuthState

MAX_LOGIN_BYTES: Final = 8192
"""Logins wait, and names are remembered. So a longer one is refused at once, like a longer header of HTTP Basic."""


class Logins:
    """Create it in the running event loop."""

    def __init__(self, state: AuthState, passwords: Passwords, *, accepts_passwords: bool = True) -> None:
        self._accepts_passwords = accepts_passwords
        self._state = state
        self._verifier = Verifier(self._hash_of, passwords, RateLimit(asyncio.get_running_loop().time))

    async def is_right(self, name: str, password: bytes, address: str, client: Client | None) -> bool:
        """Raises `Busy` if the password was not checked."""
        if len(password) > MAX_LOGIN_BYTES or (len(name) > MAX_LOGIN_BYTES and name not in self._state.users):
            return False
        header = b"Basic " + base64.b64encode(login_name(name).encode() + b":" + password)
        user = await self._verifier.user_of(Credentials(header, None, address, client))
        return user == login_name(name) and name in self._state.users

    async def administrator(self, credentials: Credentials) -> str | None:
        """The name of a user with the role root who has sent HTTP Basic or a certificate, otherwise None. Without
        authentication, it is ""."""
        if not self._state.enabled:
            return ""
        name = credentials.common_name or ""
        if credentials.authorization:
            login = parse_basic(credentials.authorization)
            if login is None or not await self.is_right(
                login.user, login.password, credentials.address, credentials.client
            ):
                return None
            name = login.user
        return name if self._state.is_administrator(name) else None

    def _hash_of(self, login: str) -> str | None:
        user = self._state.users.get(bytes.fromhex(login).decode("utf-8", "surrogateescape"))
        return (user.password_hash or None) if user and self._accepts_passwords else None


def login_name(name: str) -> str:
    """For the verifier, which knows HTTP's Basic authentication: there, a name can't contain a colon."""
    return name.encode("utf-8", "surrogateescape").hex()
