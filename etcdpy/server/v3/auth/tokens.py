"""The tokens that users get when they log in.

A token is the name of the user and the cluster time of the login, signed with a secret that all members know. So a
login needs no entry in the log, and the token is valid on every member. The signature includes the hash of the
password: a token ends when the password changes, when the user is deleted, and when the secret changes.

Tokens of version 0.2 have no time. A cluster makes these until it has replaced the secret of that version.

With a `Signer`, tokens are JWTs instead. Members before version 0.4 can't verify these, so the cluster keeps its own
tokens until all members are upgraded.
"""

from __future__ import annotations

import hmac
import secrets
import time
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Callable
from typing import Final, NamedTuple, Protocol

from cluster.members.cluster_version import Version
from etcdpy.server.v3.auth.model import AuthState
from etcdpy.server.v3.commands import Caller
from etcdpy.server.v3.errors import DENIED, INVALID_TOKEN, NO_LEADER, OLD_AUTH_REVISION, RequestError

SIGNATURE_CHARACTERS: Final = 43
SECRET_BYTES: Final = 32

REMEMBERED_NS: Final = 10_000_000_000
"""A member remembers a verified token this long after its last use, or up to twice as long."""
EARLY_USE_DIVISOR: Final = 1000
"""A use within this fraction of the TTL after the login is forgotten with the token, and the login counts instead.
Clients that log in for each call would otherwise fill the memory if the TTL is long."""

JWT_VERSION: Final = Version(0, 4)

_PREFIX: Final = "Bearer "


class Claims(NamedTuple):
    """Of a verified JWT. `expires` is in seconds since the Unix epoch."""

    user: str
    revision: int
    expires: float


class Signer(Protocol):
    def sign(self, name: str, revision: int) -> str: ...

    def verify(self, token: str) -> Claims:
        """Raises RequestError."""


class _Session:
    """A verified token. `caller` is valid while the state has its revision, and this `secret`."""

    __slots__ = ("caller", "issued_ns", "secret", "used_ns")

    def __init__(self, caller: Caller, secret: bytes, issued_ns: int, used_ns: int) -> None:
        self.caller = caller
        self.secret = secret
        self.issued_ns = issued_ns
        self.used_ns = used_ns


class Tokens:
    """The tokens as one member sees them. `now_ns` is the cluster time.

    A token ends when it was not used for `ttl_seconds`, and `max_age_seconds` after the login. None means never. As in
    etcd, each member counts only the uses that it has seen. Without any, such as after a restart, the login counts.
    """

    def __init__(
        self,
        state: AuthState,
        now_ns: Callable[[], int],
        ttl_seconds: int | float | None = None,
        max_age_seconds: int | float | None = None,
        signer: Signer | None = None,
        cluster_version: Callable[[], str] | None = None,
    ) -> None:
        self._state = state
        self._now_ns = now_ns
        self._ttl_ns = None if ttl_seconds is None else int(ttl_seconds * 1e9)
        self._max_age_ns = None if max_age_seconds is None else int(max_age_seconds * 1e9)
        self._sessions: dict[str, _Session] = {}
        self._older: dict[str, _Session] = {}  # those that were last used before the present period
        self._period_ends_ns = 0
        self._uses: dict[str, int] = {}  # the time of the last use, which must be known for a whole TTL
        self._older_uses: dict[str, int] = {}
        self._uses_end_ns = 0
        self._signer = signer
        self._cluster_version = cluster_version
        self._claims: dict[str, Claims] = {}  # of the JWTs that were used in the present period

    def issue(self, name: str) -> str:
        """Raises RequestError until a restored cluster has its secret."""
        if self._signer is not None and not self._is_upgrading():
            return self._signer.sign(name, self._state.revision)
        return make_token(self._state, name, self._now_ns() if self._state.secret_number else 0)

    def caller_of(self, token: str | None) -> Caller | None:
        """The user with this token, whose TTL begins again. None while authentication is off, and for clients without a
        token. Raises RequestError."""
        state = self._state
        if not state.enabled or token is None:
            return None
        token, now_ns = token.removeprefix(_PREFIX), self._now_ns()
        if now_ns >= self._period_ends_ns:
            self._older, self._sessions, self._claims = self._sessions, {}, {}
            self._period_ends_ns = now_ns + REMEMBERED_NS
            if now_ns >= self._uses_end_ns:
                self._older_uses, self._uses = self._uses, {}
                self._uses_end_ns = now_ns + (self._ttl_ns or 0)
        if self._signer is not None:
            try:
                return self._caller_of_jwt(self._signer, token)
            except RequestError as refusal:
                if refusal.kind != INVALID_TOKEN or not self._is_upgrading():
                    raise
        session = self._sessions.get(token) or self._older.get(token)
        if session is None or session.caller.auth_revision != state.revision or session.secret is not state.secret:
            name, issued_ns = _verified(state, token)
            used_ns = session.used_ns if session else self._uses.get(token) or self._older_uses.get(token, issued_ns)
            session = _Session(Caller(name, state.revision), state.secret, issued_ns, used_ns)
        if state.secret_number and self._has_ended(session, now_ns):
            raise RequestError(INVALID_TOKEN)
        session.used_ns = now_ns
        self._sessions[token] = session
        if self._ttl_ns is not None and now_ns - session.issued_ns > self._ttl_ns // EARLY_USE_DIVISOR:
            self._uses[token] = now_ns
        return session.caller

    def _is_upgrading(self) -> bool:
        return self._cluster_version is not None and Version.parse(self._cluster_version()) < JWT_VERSION

    def _caller_of_jwt(self, signer: Signer, token: str) -> Caller:
        """The caller has the token's revision, so as in etcd, any later change of users or roles ends its access to
        keys. Unlike in etcd, a new password or the user's deletion also ends its access to all other methods."""
        claims = self._claims.get(token)
        if claims is None:
            claims = self._claims[token] = signer.verify(token)
        if time.time() >= claims.expires:
            raise RequestError(INVALID_TOKEN)
        if claims.revision < self._state.oldest_login(claims.user):
            raise RequestError(OLD_AUTH_REVISION)
        if claims.user not in self._state.users:
            raise RequestError(DENIED)
        return Caller(claims.user, claims.revision)

    def _has_ended(self, session: _Session, now_ns: int) -> bool:
        if self._ttl_ns is not None and now_ns - session.used_ns > self._ttl_ns:
            return True
        return self._max_age_ns is not None and now_ns - session.issued_ns > self._max_age_ns


def new_secret() -> bytes:
    return secrets.token_bytes(SECRET_BYTES)


def make_token(state: AuthState, name: str, issued_ns: int = 0) -> str:
    """Raises RequestError until a restored cluster has its secret."""
    if not state.secret:
        raise RequestError(NO_LEADER)
    encoded = urlsafe_b64encode(name.encode("utf-8", "surrogateescape")).decode()
    if issued_ns:
        encoded = encoded.rstrip("=")  # browsers send a token as a websocket's subprotocol, which can't contain it
    issued = f".{issued_ns}" if issued_ns else ""
    signed = f"{name}\0{state.users[name].password_hash}{issued}".encode("utf-8", "surrogateescape")
    signature = urlsafe_b64encode(hmac.digest(state.secret, signed, "sha256")).decode()[:SIGNATURE_CHARACTERS]
    return f"{encoded}{issued}.{signature}"


def caller_of(state: AuthState, token: str | None) -> Caller | None:
    """Like `Tokens.caller_of`, but the token's age doesn't matter. For streams that are already open."""
    if not state.enabled or token is None:
        return None
    return Caller(_verified(state, token.removeprefix(_PREFIX))[0], state.revision)


def _verified(state: AuthState, token: str) -> tuple[str, int]:
    """The name and the time of the login, or 0. Raises RequestError."""
    encoded, _, issued = token.rpartition(".")[0].partition(".")
    try:
        name = urlsafe_b64decode(encoded.encode("ascii") + b"==").decode("utf-8", "surrogateescape")
        issued_ns = int(issued or "0")
        if state.secret and name in state.users and hmac.compare_digest(token, make_token(state, name, issued_ns)):
            return name, issued_ns
    except (ValueError, TypeError):  # not base64, not a number, or not ASCII
        pass
    raise RequestError(INVALID_TOKEN)
