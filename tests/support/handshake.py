"""A TLS handshake in memory."""

from __future__ import annotations

import contextlib
import ssl
from typing import NamedTuple


class Ends(NamedTuple):
    client: ssl.SSLObject
    server: ssl.SSLObject


def handshake(
    client: ssl.SSLContext, server: ssl.SSLContext, host: str = "127.0.0.1", session: ssl.SSLSession | None = None
) -> Ends:
    """Raises the SSLError of the side that refuses."""
    to_client, to_server = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = Ends(
        client.wrap_bio(to_client, to_server, server_hostname=host, session=session),
        server.wrap_bio(to_server, to_client, True),
    )
    for end in ends * 3:
        with contextlib.suppress(ssl.SSLWantReadError):
            end.do_handshake()
    return ends
