"""Disables the cache in which OpenSSL keeps the sessions of a server's ended connections.

It keeps each session of TLS 1.2 that has no ticket for two hours, up to 20,480 of them. With a client's certificate, a
session needs 11 KB, so clients that come and go would cost a member 220 MB. No garbage collection frees that. etcd has
no such cache either.
"""

from __future__ import annotations

import ctypes
import ssl
from contextlib import suppress
from typing import Final

from cluster.tls.native import Unavailable, call, pointer_of

_SET_SESS_CACHE_MODE: Final = 44
_SESS_CACHE_OFF: Final = 0


def disable_session_cache(context: ssl.SSLContext) -> None:
    """Does nothing in an unknown Python, or in one that hides OpenSSL's functions."""
    with suppress(Unavailable):
        call("SSL_CTX_ctrl", pointer_of(context), _SET_SESS_CACHE_MODE, ctypes.c_long(_SESS_CACHE_OFF), None)
