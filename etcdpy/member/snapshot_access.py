"""Checks the login of a client that asks for a snapshot against the users of the v3 API.

A snapshot has the keys and the password hashes of both APIs. So the client must have the role `root` in each API whose
authentication is on. `ports.py` adds the check for v2.
"""

from __future__ import annotations

import asyncio

from etcdpy.login.credentials import Credentials
from etcdpy.login.passwords import Passwords
from etcdpy.login.rate_limit import RateLimit
from etcdpy.login.verifier import Verifier
from etcdpy.v3.auth.model import AuthState


class SnapshotAccess:
    """Create it in the running event loop."""

    def __init__(self, state: AuthState, bcrypt_cost: int) -> None:
        self._state = state
        self._verifier = Verifier(self._hash_of, Passwords(bcrypt_cost), RateLimit(asyncio.get_running_loop().time))

    async def allows(self, credentials: Credentials) -> bool:
        if not self._state.enabled:
            return True
        # A copy, because the verifier of v2 keeps its own digest in the original.
        copy = Credentials(credentials.authorization, credentials.common_name, credentials.address)
        name = await self._verifier.user_of(copy)
        return self._state.is_administrator(name) if name else False

    def _hash_of(self, name: str) -> str | None:
        user = self._state.users.get(name)
        return (user.password_hash or None) if user else None
