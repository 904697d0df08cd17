"""The TLS settings of a client."""

from __future__ import annotations

import os
import ssl
from typing import Final
from weakref import WeakKeyDictionary

from etcdpy.golang import openssl

File = str | os.PathLike[str]

_files: Final[WeakKeyDictionary[ssl.SSLContext, dict[str, str]]] = WeakKeyDictionary()


def make_context(ca: File | None, cert: File | None, key: File | None) -> ssl.SSLContext:
    """Without `ca`, the client trusts the authorities of the system. Raises ValueError for an invalid file."""
    if key is not None and cert is None:
        raise ValueError(f"key {str(key)!r}: a key needs its certificate, too (cert=)")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    try:
        openssl.trust(context, ca)
    except ValueError as error:
        raise ValueError(f"ca {str(ca)!r}: {error}") from None
    try:
        if cert is not None:
            openssl.show(context, cert, key)
    except ValueError as error:
        raise ValueError(f"cert {str(cert)!r}, key {str(key)!r}: {error}") from None
    files = {"ca": ca, "cert": cert, "key": key}
    _files[context] = {name: os.path.abspath(file) for name, file in files.items() if file}
    return context


def files_of(context: ssl.SSLContext) -> dict[str, str]:
    """The arguments of `make_context`, for another client. They also work in another working directory."""
    return _files[context]


def without_alpn(context: ssl.SSLContext) -> ssl.SSLContext:
    """The same settings as those of a context from `make_context`, for HTTP/1.1."""
    return make_context(*map(files_of(context).get, ("ca", "cert", "key")))
