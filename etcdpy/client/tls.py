"""The TLS settings of a client. Each new connection uses the present contents of their files."""

from __future__ import annotations

import os
import re
import ssl
import stat
from contextlib import suppress
from dataclasses import dataclass
from typing import Final
from weakref import WeakKeyDictionary, WeakSet

from etcdpy.base.golang import openssl
from etcdpy.client.endpoints import Endpoint
from etcdpy.client.http import ConnectionFailed

File = str | os.PathLike[str]
_HOST: Final = re.compile(r"[\w-]{1,63}(\.[\w-]{1,63})*\.?|[0-9a-fA-F]*:[0-9a-fA-F]*:[0-9a-fA-F:.]*")


@dataclass(slots=True)
class _Origin:
    files: dict[str, str]
    server_name: str | None
    stamp: object
    """Of the files, before they were last read."""
    renewed: ssl.SSLContext | None = None


_origins: Final[WeakKeyDictionary[ssl.SSLContext, _Origin]] = WeakKeyDictionary()
_with_alpn: Final[WeakSet[ssl.SSLContext]] = WeakSet()


def make_context(
    ca: File | None, cert: File | None, key: File | None, server_name: str | None = None
) -> ssl.SSLContext:
    """Without `ca`, the client trusts the authorities of the system. Raises ValueError for an invalid file."""
    if key is not None and cert is None:
        raise ValueError(f"key {str(key)!r}: a key needs its certificate, too (cert=)")
    if server_name is not None and not (isinstance(server_name, str) and _HOST.fullmatch(server_name)):
        raise ValueError(f"server_name {server_name!r}: expected a host name or an IP address, without a port")
    files = {name: os.path.abspath(file) for name, file in {"ca": ca, "cert": cert, "key": key}.items() if file}
    origin = _Origin(files, server_name, _stamp(files))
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
    _origins[context] = origin
    return context


def files_of(context: ssl.SSLContext) -> dict[str, str]:
    """The arguments of `make_context`, for another client. They also work in another working directory."""
    origin = _origins[context]
    return {**origin.files, "server_name": origin.server_name} if origin.server_name else origin.files


def without_alpn(context: ssl.SSLContext) -> ssl.SSLContext:
    """The same settings as those of a context from `make_context`, for HTTP/1.1. Raises ConnectionFailed."""
    try:
        return make_context(*map(files_of(context).get, ("ca", "cert", "key", "server_name")))
    except ValueError as error:
        raise ConnectionFailed(str(error), sent=False, refused=True) from None


def for_connection(context: ssl.SSLContext, endpoint: Endpoint, alpn: str) -> tuple[ssl.SSLContext, tuple[str, ...]]:
    """The context with the present files, and the names of which the member's certificate must have one.

    While the files are missing or don't fit together, as in the middle of a renewal, the last good ones stay."""
    names = endpoint.tls_names
    if origin := _origins.get(context):
        if (stamp := _stamp(origin.files)) != origin.stamp:
            with suppress(ConnectionFailed):
                origin.renewed, origin.stamp = without_alpn(context), stamp
        context, names = origin.renewed or context, (origin.server_name,) if origin.server_name else names
    if alpn and context not in _with_alpn:
        context.set_alpn_protocols([alpn])
        _with_alpn.add(context)
    return context, names


def _stamp(files: dict[str, str]) -> object:
    """A pipe can be read only once."""
    try:
        found = [*map(os.stat, files.values())]
    except OSError:
        return None
    is_regular = all(stat.S_ISREG(one.st_mode) for one in found)
    return [(one.st_ino, one.st_size, one.st_mtime_ns, one.st_ctime_ns) for one in found] if is_regular else None
