"""The access control for request handlers: identifies users, and checks their permissions."""

from __future__ import annotations

from collections.abc import Callable

from etcdpy.server.login.credentials import Credentials
from etcdpy.server.login.passwords import Passwords
from etcdpy.server.login.rate_limit import RateLimit
from etcdpy.server.login.verifier import Verifier
from etcdpy.server.v2.auth.check import may_access, may_administrate
from etcdpy.server.v2.auth.model import AuthState
from etcdpy.server.v2.commands import Access


class AccessControl:
    """`guest_is_open` says whether guests get all permissions when authentication is enabled, and may see the cluster's
    state."""

    def __init__(self, state: AuthState, verifier: Verifier, passwords: Passwords, guest_is_open: bool = True) -> None:
        self.state = state
        self.passwords = passwords
        self.guest_is_open = guest_is_open
        self.known = verifier.known
        self.identify = verifier.identify
        self.user_of = verifier.user_of
        self._lasting: dict[_Lasting, None] = {}
        state.on_change.append(self._review)

    async def administrator(self, credentials: Credentials) -> str | None:
        """The user's name if the user may change users and members, otherwise None. Without authentication, it is
        ""."""
        if not self.state.enabled:
            return ""
        user = await self.user_of(credentials)
        return user if user is not None and may_administrate(self.state, user) else None

    def allows(self, access: Access) -> bool:
        return may_access(self.state, access)

    def watch_over(self, access: Access, on_revoked: Callable[[], object]) -> Callable[[], None]:
        """Calls `on_revoked` as soon as `access` is no longer allowed, or its user has a new password: this member may
        have been behind, and have accepted the old one. Returns a function that ends this."""
        lasting = _Lasting(self._lasting, access, self.state.password_hash(access.user), on_revoked)
        self._lasting[lasting] = None
        return lasting.stop

    def _review(self) -> None:
        revoked = [
            one
            for one in self._lasting
            if not self.allows(one.access) or one.password_hash != self.state.password_hash(one.access.user)
        ]
        for one in revoked:
            on_revoked = one.on_revoked
            one.stop()
            on_revoked()


class _Lasting:
    """The access of a watch. It is small, because thousands of watches wait."""

    __slots__ = ("_all", "access", "on_revoked", "password_hash")

    def __init__(
        self, all: dict[_Lasting, None], access: Access, password_hash: str | None, on_revoked: Callable[[], object]
    ) -> None:
        self._all, self.access, self.password_hash, self.on_revoked = all, access, password_hash, on_revoked

    def stop(self) -> None:
        """Drops the callback, which refers back to the watch."""
        self._all.pop(self, None)
        self.on_revoked = bool


def make_access_control(
    state: AuthState, passwords: Passwords, clock: Callable[[], float], guest_is_open: bool = True
) -> AccessControl:
    """`clock` is monotonic, in seconds."""
    return AccessControl(state, Verifier(state.password_hash, passwords, RateLimit(clock)), passwords, guest_is_open)
