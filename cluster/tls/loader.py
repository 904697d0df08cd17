"""How PEM files get into OpenSSL. A program can pass its own functions in `TlsConfig`."""

from __future__ import annotations

import ssl
from collections.abc import Callable
from typing import NamedTuple


def _trust(context: ssl.SSLContext, ca_file: str | None) -> None:
    context.hostname_checks_common_name = False
    if ca_file is None:
        context.set_default_verify_paths()
    else:
        context.load_verify_locations(ca_file)


def _describe(error: Exception) -> str:
    text = str(getattr(error, "strerror", None) or error)
    return text.split("] ", 1)[-1].partition(" (_ssl.c:")[0] if isinstance(error, ssl.SSLError) else text


class Loader(NamedTuple):
    """By default, OpenSSL's own rules apply. The functions raise OSError or ValueError for an invalid file."""

    trust: Callable[[ssl.SSLContext, str | None], None] = _trust
    """Takes a CA file, or None for the system's authorities. It may also set the context's `verify_flags`."""
    show: Callable[[ssl.SSLContext, str, str, Callable[[], str]], None] = ssl.SSLContext.load_cert_chain
    """Takes the files of a certificate and its key, and a function for the key's password."""
    clean: Callable[[bytes], bytes] = bytes
    """Turns the contents of a file into standard PEM."""
    describe: Callable[[Exception], str] = _describe
    """The text of an error, for the log."""
