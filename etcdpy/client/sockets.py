"""Sockets to a member: how to open one, its options, and what its errors mean."""

from __future__ import annotations

import errno
import os
import re
import select
import socket
import ssl
from collections.abc import Iterator, Sequence
from typing import Any, Final

from etcdpy.client.endpoints import Endpoint
from etcdpy.client.flow import now
from etcdpy.client.http import ConnectionFailed, WrongScheme
from etcdpy.client.signals import is_from_signal_handler
from etcdpy.client.tls import for_connection
from etcdpy.golang.openssl import describe

_KEEP_ALIVE: Final = {"TCP_KEEPIDLE": 5, "TCP_KEEPALIVE": 5, "TCP_KEEPINTVL": 2, "TCP_KEEPCNT": 3}
"""After 5 idle seconds, the kernel asks the other side every 2 seconds, and ends the connection after 3 questions. This
detects members that have disappeared, and keeps firewalls and NAT from forgetting an idle watch."""

_NOT_TLS: Final = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "PACKET_LENGTH_TOO_LONG")
"""What the versions of OpenSSL say if the response to a handshake is plain text."""
_CERTIFICATE_ALERT: Final = re.compile(r"ALERT_(\w*CERTIFICATE|UNKNOWN_CA)")
"""With TLS 1.3, the server refuses a certificate after the client has sent its request. It has not read the request."""
_HOSTNAME_MISMATCH: Final = (62, 64)


def connect(endpoint: Endpoint, tls: ssl.SSLContext | None, seconds: float, alpn: str = "") -> socket.socket:
    """Returns a blocking socket, after the TLS handshake if the URL has TLS. Raises OSError, and ValueError for an
    invalid host name."""
    if not endpoint.is_tls:
        return _connect(endpoint, seconds)
    assert tls is not None
    tls, (*names, last) = for_connection(tls, endpoint, alpn)
    for name in names:
        try:
            return _shake_hands(_connect(endpoint, seconds), tls, name)
        except ssl.SSLError as error:
            if not is_for_another_name(error):
                raise
    return _shake_hands(_connect(endpoint, seconds), tls, last)


def is_for_another_name(error: ssl.SSLError) -> bool:
    return getattr(error, "verify_code", None) in _HOSTNAME_MISMATCH


def _shake_hands(plain: socket.socket, tls: ssl.SSLContext, name: str) -> socket.socket:
    try:
        return tls.wrap_socket(plain, server_hostname=name)
    except BaseException:
        plain.close()
        raise


def _connect(endpoint: Endpoint, seconds: float) -> socket.socket:
    """`socket.create_connection` would take the exception of a signal handler for the failure of one address."""
    if endpoint.path:
        return _connect_to(socket.AF_UNIX, endpoint.path, seconds)
    failure = OSError("the name has no address")
    found = socket.getaddrinfo(endpoint.host, endpoint.port, type=socket.SOCK_STREAM)
    for family, address, share in addresses(endpoint, found, seconds):
        try:
            connection = _connect_to(family, address, share)
        except OSError as error:
            if is_from_signal_handler(error):
                raise
            failure = error
        else:
            connection.settimeout(seconds)
            return connection
    raise failure


def addresses(endpoint: Endpoint, found: Sequence[Any], seconds: float) -> Iterator[tuple[int, Any, float]]:
    """Yields the results of `getaddrinfo` with their share of the time, until the caller stops. Those that have failed
    before come last."""
    deadline = now() + seconds
    ranks = {address: rank for rank, address in enumerate(endpoint.failed_addresses)}
    for done, (family, *_, address) in enumerate(sorted(found, key=lambda one: ranks.get(one[-1], -1))):
        endpoint.address = address
        yield family, address, max(deadline - now(), 0.001) / (len(found) - done)
        endpoint.address_failed(address)


def _connect_to(family: int, address: Any, seconds: float) -> socket.socket:
    connection = socket.socket(family, socket.SOCK_STREAM)
    try:
        connection.settimeout(seconds)
        connection.connect(address)
        set_options(connection)
    except BaseException:
        connection.close()
        raise
    return connection


def is_readable(descriptor: int) -> bool:
    if not hasattr(select, "poll"):  # on Windows and with eventlet, whose `select` takes any descriptor
        return bool(select.select([descriptor], [], [], 0)[0])
    readable = select.poll()
    readable.register(descriptor, select.POLLIN)
    return bool(readable.poll(0))


def failure_of(error: Exception, *, sent: bool) -> Exception:
    """The ConnectionFailed for an error of a socket. The exception of a signal handler is returned unchanged."""
    if is_from_signal_handler(error):
        return error
    if isinstance(error, TimeoutError):
        return ConnectionFailed("no answer in time", sent=sent, silent=True)
    if isinstance(error, ssl.SSLError) and not sent and getattr(error, "reason", None) in _NOT_TLS:
        return WrongScheme(port_has_tls=False)
    if isinstance(error, ssl.SSLError) and _CERTIFICATE_ALERT.search(getattr(error, "reason", None) or ""):
        return ConnectionFailed(f"the server refused our certificate: {describe(error)}", sent=False, refused=True)
    reason = getattr(error, "strerror", "") or str(error)
    if isinstance(error, ConnectionError) and not hasattr(error, "winerror"):  # asyncio has other texts, or none
        reason = os.strerror(error.errno or errno.ECONNRESET)
    hung_up = isinstance(error, (ConnectionResetError, BrokenPipeError, ssl.SSLEOFError, ssl.SSLZeroReturnError))
    return ConnectionFailed(reason, sent=sent, refused=isinstance(error, ssl.SSLError), hung_up=hung_up)


def set_options(connection: socket.socket) -> None:
    if connection.family not in (socket.AF_INET, socket.AF_INET6):
        return
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in _KEEP_ALIVE.items():
        if option := getattr(socket, name, None):  # TCP_KEEPALIVE is macOS's name for TCP_KEEPIDLE
            connection.setsockopt(socket.IPPROTO_TCP, option, value)
