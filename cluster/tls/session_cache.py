"""Disables the cache in which OpenSSL keeps the sessions of a server's ended connections.

It keeps each session of TLS 1.2 that has no ticket for two hours, up to 20,480 of them. With a client's certificate, a
session needs 11 KB, so clients that come and go would cost a member 220 MB. No garbage collection frees that. etcd has
no such cache either.

Python has no API for it. So this module calls OpenSSL directly, and reads the pointer that `ssl.SSLContext` has as its
first field. That layout is private, so it is used only in the versions of CPython that are known to have it.
"""

from __future__ import annotations

import _ssl
import ctypes
import ssl
import sys
from typing import Final

NEWEST_KNOWN_PYTHON: Final = (3, 15)
_SET_SESS_CACHE_MODE: Final = 44
_SESS_CACHE_OFF: Final = 0
_OPENSSL: Final = ctypes.CDLL(getattr(_ssl, "__file__", None))
"""Through the module, because the process may have loaded a second OpenSSL. A built-in module has no file."""


def disable_session_cache(context: ssl.SSLContext) -> None:
    """Does nothing in an unknown Python, or in one that hides OpenSSL's functions."""
    if sys.implementation.name != "cpython" or sys.version_info[:2] > NEWEST_KNOWN_PYTHON:
        return
    control = getattr(_OPENSSL, "SSL_CTX_ctrl", None)
    if control is not None:
        pointer = ctypes.c_void_p.from_address(id(context) + object.__basicsize__)
        control(pointer, _SET_SESS_CACHE_MODE, ctypes.c_long(_SESS_CACHE_OFF), None)
