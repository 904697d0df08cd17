"""Stores the data and adds the users that a draw needs, and removes them afterwards.

The cluster must have no other user of the v3 API: all leases are revoked, and the history is compacted."""

from __future__ import annotations

import contextlib
import http.client
from base64 import b64encode
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Final, NamedTuple, TypeVar

from ..address import HOST, Address
from ..loader import load
from . import calls
from .calls import KINDS, Sizes
from .channel import CallFailed, Channel
from .draws import Draw
from .messages import Message, field, login, put, puts, span, values
from .others import QUIET

_TIMEOUT_SECONDS: Final = 60.0
_AUTH: Final = "/etcdserverpb.Auth/"
_PREFIXES: Final = {calls.USER: calls.PREFIX, "quiet": QUIET}
_READ_WRITE: Final = 2
_PUTS_AT_ONCE: Final = 100
T = TypeVar("T")


class Stage(NamedTuple):
    revision: int
    """The first one of the data."""
    noisy_authorization: str
    quiet_token: str


@contextlib.contextmanager
def staged(draw: Draw, port: int, when_gone: Callable[[], object]) -> Iterator[Stage]:
    """Calls `when_gone` before it removes the data, without a connection or authentication. After an exception,
    the cluster stays as it is."""
    with contextlib.closing(Channel(port, _TIMEOUT_SECONDS)) as channel:
        revision = field(channel.call(calls.PUT.path, put(calls.PREFIX, b"")), 1, 3)
        _store(channel, port, draw)
        if draw.login == "off":
            yield Stage(revision, "", "")
        else:
            _enable_auth(channel)
            root = _token(channel, "root")
            yield Stage(revision, _authorization(channel, draw), _token(channel, "quiet"))
            channel.token = root
            channel.call(f"{_AUTH}AuthDisable", {})
    when_gone()
    with contextlib.closing(Channel(port, _TIMEOUT_SECONDS)) as channel:
        _clear(channel, port)


def _store(channel: Channel, port: int, draw: Draw) -> None:
    sizes, data = Sizes(draw.size), KINDS[draw.rpc].data
    if data == "keys":
        _put_keys(channel, sizes.keys, bytes(calls.VALUE_BYTES), 0)
    elif data == "value":
        channel.call(calls.PUT.path, put(calls.LARGE_KEY, bytes(sizes.value_bytes)))
    elif data == "leases":
        leases = range(calls.LEASE, calls.LEASE + sizes.leases)
        _for_all(leases, lambda lease: channel.call(calls.GRANT.path, {("TTL", 1): 600, ("ID", 2): lease}))
        _put_keys(channel, sizes.keys // 2, b"", calls.LEASE)
    elif data == "lock":
        for lease in (calls.LEASE, calls.LEASE + 1):
            channel.call(calls.GRANT.path, {("TTL", 1): 600, ("ID", 2): lease})
        channel.call(calls.LOCK.path, {("name", 1): calls.LOCK_NAME, ("lease", 2): calls.LEASE})
    elif data == "v2":
        load(Address(port), 0, sizes.v2_keys, _v2_put)


def _put_keys(channel: Channel, count: int, value: bytes, lease: int) -> None:
    def txn(first: int) -> Message:
        return puts([put(calls.key(n), value, lease) for n in range(first, min(count, first + _PUTS_AT_ONCE))])

    _for_all(range(0, count, _PUTS_AT_ONCE), lambda first: channel.call(calls.TXN.path, txn(first)))


def _v2_put(authority: str, number: int) -> bytes:
    target = f"{calls.V2_DIRECTORY}/{number % 100}/{number}?value={'v' * 100}"
    return f"PUT {target} HTTP/1.1\r\nHost: {authority}\r\nContent-Length: 0\r\n\r\n".encode()


def _for_all(items: Iterable[T], work: Callable[[T], object]) -> None:
    with ThreadPoolExecutor(16) as threads:
        list(threads.map(work, items))


def _enable_auth(channel: Channel) -> None:
    known = set(values(channel.call(f"{_AUTH}UserList", {}), 2))
    for name in ("root", *_PREFIXES):
        if name.encode() in known:
            continue
        channel.call(f"{_AUTH}RoleAdd", {("name", 1): name})
        if prefix := _PREFIXES.get(name):
            permission = {("permType", 1): _READ_WRITE, ("key", 2): prefix, ("range_end", 3): prefix[:-1] + b"0"}
            channel.call(f"{_AUTH}RoleGrantPermission", {("name", 1): name, ("perm", 2): permission})
        channel.call(f"{_AUTH}UserAdd", login(name, name))
        channel.call(f"{_AUTH}UserGrantRole", {("user", 1): name, ("role", 2): name})
    channel.call(f"{_AUTH}AuthEnable", {})


def _token(channel: Channel, name: str) -> str:
    return bytes(field(channel.call(calls.AUTHENTICATE.path, login(name, name)), 2)).decode()


def _authorization(channel: Channel, draw: Draw) -> str:
    user = KINDS[draw.rpc].user
    if draw.login == "anonymous":
        return ""
    if "http" in KINDS[draw.rpc].transports:
        return f"Basic {b64encode(f'{user}:{user}'.encode()).decode()}"
    return _token(channel, user)


def _clear(channel: Channel, port: int) -> None:
    def revoke(lease: int) -> None:
        try:
            channel.call("/etcdserverpb.Lease/LeaseRevoke", {("ID", 1): lease})
        except CallFailed as error:
            if error.code != "NOT_FOUND":
                raise

    _for_all(values(channel.call(calls.LEASES.path, {}), 2, 1), revoke)
    channel.call(calls.DELETE.path, span(QUIET))
    revision = field(channel.call(calls.DELETE.path, span(calls.PREFIX)), 1, 3)
    channel.call("/etcdserverpb.KV/Compact", {("revision", 1): revision, ("physical", 2): True})
    with contextlib.closing(http.client.HTTPConnection(HOST, port, _TIMEOUT_SECONDS)) as connection:
        connection.request("DELETE", f"{calls.V2_DIRECTORY}?recursive=true")
        connection.getresponse().read()
