"""Finds out whether a member hung up because the URL has the wrong scheme. Many servers give no reason."""

from __future__ import annotations

import contextlib
import ssl
from typing import Final

from etcdpy.client.endpoints import Endpoint
from etcdpy.client.flow import Exchange, Flow
from etcdpy.client.http import ConnectionFailed, Request, WrongScheme

PROBE_SECONDS: Final = 1.0
VERSION: Final = Request("GET", "/version", anonymous=True)


class _ClientHello(Request):
    """The first message of a TLS handshake, in place of a request."""

    def encode(self, host: str, credentials: str) -> bytes:
        outgoing = ssl.MemoryBIO()
        handshake = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(ssl.MemoryBIO(), outgoing, False, "localhost")
        with contextlib.suppress(ssl.SSLWantReadError):
            handshake.do_handshake()
        return outgoing.read()


def explain(endpoint: Endpoint, failure: ConnectionFailed) -> Flow[ConnectionFailed]:
    """Returns WrongScheme if the port serves only the other scheme, and otherwise `failure`. The probes contain no
    password, and the client never goes on with the other scheme."""
    if not failure.hung_up or endpoint.has_answered:
        return failure
    plain = Endpoint(f"{endpoint.other_scheme}:{endpoint.url.partition(':')[2]}") if endpoint.is_tls else endpoint
    to_http = yield from _probe(plain, VERSION)
    if endpoint.is_tls:
        return WrongScheme(port_has_tls=False) if to_http is None and not failure.sent else failure
    if to_http is None or not to_http.hung_up:  # a port of etcd can serve both
        return failure
    to_tls = yield from _probe(plain, _ClientHello("GET", ""))
    return to_tls if isinstance(to_tls, WrongScheme) else failure


def _probe(endpoint: Endpoint, request: Request) -> Flow[ConnectionFailed | None]:
    try:
        yield Exchange(endpoint, request, PROBE_SECONDS, PROBE_SECONDS, PROBE_SECONDS)
    except ConnectionFailed as failure:
        return failure
    return None
