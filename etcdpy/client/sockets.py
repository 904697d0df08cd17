"""Sockets to a member: how to open one, its options, and what its errors mean."""

from __future__ import annotations

import contextlib
import errno
import os
import re
import select
import socket
import ssl
from typing import Final

from etcdpy.base.golang.openssl import describe
from etcdpy.base.names import staggered
from etcdpy.base.names.resolver import DnsError
from etcdpy.base.system import keep_alive_options
from etcdpy.client.endpoints import Endpoint
from etcdpy.client.http import ConnectionFailed, WrongScheme
from etcdpy.client.signals import is_from_signal_handler
from etcdpy.client.tls import for_connection

_KEEP_ALIVE: Final = keep_alive_options(idle=5, interval=2, count=3)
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
    if endpoint.path:
        connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    else:
        connection = staggered.connect(endpoint.host, endpoint.port, seconds, endpoint.failed_addresses)
    try:
        if endpoint.path:
            connection.settimeout(seconds)
            connection.connect(endpoint.path)
        else:
            adopt(connection, endpoint)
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
    if isinstance(error, DnsError):
        return ConnectionFailed(str(error), sent=sent, silent=error.is_pending)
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


def adopt(connection: socket.socket, endpoint: Endpoint) -> None:
    """Sets the options of a new TCP connection, and notes which address it has reached."""
    set_options(connection)
    with contextlib.suppress(OSError):  # it is reset already, which its first use will tell
        endpoint.address = connection.getpeername()[0]


def set_options(connection: socket.socket) -> None:
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option, value in _KEEP_ALIVE:
        connection.setsockopt(socket.IPPROTO_TCP, option, value)
