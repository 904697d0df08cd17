"""A client's credentials, and a parser for HTTP Basic authentication (Go 1.19: net/http, parseBasicAuth)."""

from __future__ import annotations

import binascii
from collections.abc import Callable
from typing import Final, NamedTuple, Protocol


class Client(Protocol):
    """A part of `etcdpy.server.process.scheduler.Share`."""

    def wake(self, resume: Callable[[], object]) -> None: ...


def wake(client: Client | None, resume: Callable[[], object]) -> None:
    """Ends a wait in the client's turn. Without a client, the member itself has waited."""
    if client is None:
        resume()
    else:
        client.wake(resume)


class Credentials:
    """`authorization` is the header's value, or empty. `common_name` is that of the verified client certificate, if
    certificates are used for logins. `address` is the host of the `client`. `digest` belongs to the verifier."""

    __slots__ = ("address", "authorization", "client", "common_name", "digest")

    def __init__(
        self,
        authorization: bytes = b"",
        common_name: str | None = None,
        address: str = "",
        client: Client | None = None,
    ) -> None:
        self.authorization = authorization
        self.common_name = common_name
        self.address = address
        self.client = client
        self.digest = b""

    def __repr__(self) -> str:
        return "Credentials(...)"  # keeps passwords out of tracebacks and logs


NO_CREDENTIALS: Final = Credentials()


class Login(NamedTuple):
    user: str
    password: bytes

    def __repr__(self) -> str:
        return f"Login({self.user!r})"


def parse_basic(authorization: bytes) -> Login | None:
    """Returns None if the header is not Basic, or is malformed."""
    scheme, _, encoded = authorization.partition(b" ")
    if scheme.lower() != b"basic" or len(encoded) % 4:
        return None
    try:
        decoded = binascii.a2b_base64(encoded, strict_mode=True)
    except (binascii.Error, ValueError):
        return None
    user, colon, password = decoded.partition(b":")
    return Login(user.decode("utf-8", "surrogateescape"), password) if colon else None
