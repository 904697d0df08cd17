"""Calls functions of OpenSSL for which Python has no API.

They need the pointer that `ssl.SSLContext` has as its first field. That layout is private, so it is used only in the
versions of CPython that are known to have it.
"""

from __future__ import annotations

import _ssl
import ctypes
import ssl
import sys
from typing import Any, Final

NEWEST_KNOWN_PYTHON: Final = (3, 15)
_OPENSSL: Final = ctypes.PyDLL(getattr(_ssl, "__file__", None))
"""Through the module, because the process may have loaded a second OpenSSL. A built-in module has no file."""


class Unavailable(Exception):
    """This Python is unknown, or hides OpenSSL's functions."""


class Pointer(ctypes.c_void_p):
    """ctypes would turn a result of the base class into an integer, and pass only 32 bits of that to the next call."""


def pointer_of(context: ssl.SSLContext) -> Pointer:
    """The context's `SSL_CTX`. Raises Unavailable."""
    if sys.implementation.name != "cpython" or sys.version_info[:2] > NEWEST_KNOWN_PYTHON:
        raise Unavailable("this version of Python is not known")
    return Pointer.from_address(id(context) + object.__basicsize__)


def call(name: str, *arguments: object, returns: type | None = None) -> Any:
    """Calls the function with this name. Raises Unavailable."""
    function = getattr(_OPENSSL, name, None)
    if function is None:
        raise Unavailable(f"this build of Python hides OpenSSL's {name}")
    function.restype = returns
    return function(*arguments)
