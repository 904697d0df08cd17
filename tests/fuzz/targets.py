"""The fuzzed functions. Each target gets random bytes, and must accept them or refuse them with its documented error.

A target returns True for accepted input and False for refused input. Any exception is a finding.
"""

from __future__ import annotations

import contextlib
import tempfile
from collections.abc import Callable
from functools import cache
from pathlib import Path
from typing import Any

import msgpack

from cluster.codec import pack_value, unpack_value
from cluster.state_machine import Position
from cluster.storage.disk import RealDisk
from cluster.storage.failures import DataCorrupt
from cluster.storage.snapshot_files import SnapshotName, Snapshotter
from cluster.storage.wal.record import BadRecord, Mark, decode_head, decode_save, encode_save, read_record
from cluster.storage.wal.repair import Metadata, read_log
from cluster.storage.wal.wal import WAL
from cluster.transport.frame import FrameError, FrameReader, decode_message, encode_frame
from etcdpy.base.golang import json_values
from etcdpy.base.golang.json_values import JsonError
from etcdpy.base.golang.path import BadTarget, clean_path, parse_target
from etcdpy.base.golang.url import UrlError
from etcdpy.server.http.head import MAX_HEADER_BYTES
from etcdpy.server.http.parser import WholeRequests
from etcdpy.server.http.request import BadRequest
from etcdpy.server.login.credentials import parse_basic
from etcdpy.server.login.passwords import BadPassword, check_length
from etcdpy.server.member.commands import named
from etcdpy.server.v2.api.auth_json import read_role, read_user
from etcdpy.server.v2.api.members import parse_peer_urls
from etcdpy.server.v2.api.parse import KEYS_PREFIX, parse_keys
from etcdpy.server.v2.commands import Sync
from etcdpy.server.v2.errors import EtcdError
from etcdpy.server.v2.state_machine import EtcdStateMachine
from etcdpy.server.v2.store import snapshot
from etcdpy.server.v2.store.store import Store
from raft.messages import ConfState, Entry, EntryType, HardState, Message, MessageType, Snapshot
from tests.cluster.storage.wal.wal_harness import save
from tests.fuzz import etcd_snapshots, grpc_targets, http1_connection
from tests.support.parsing import requests_in

FORM = "application/x-www-form-urlencoded"
METHODS = ("GET", "HEAD", "PUT", "POST", "DELETE")
SNAPSHOT = Snapshot(7, 2, ConfState((1, 2, 3)))

Target = Callable[[bytes], bool]


def target(data: bytes) -> bool:
    """A request target. Decoding and cleaning it again changes nothing, and it gives one valid operation."""
    try:
        path, query = parse_target(data.decode("utf-8", "surrogateescape"))
    except BadTarget:
        return False
    clean = clean_path(path)
    assert clean_path(clean) == clean
    return _means_something(clean, query, b"") if clean.startswith(KEYS_PREFIX + "/") else False


def form(data: bytes) -> bool:
    """A body and a query."""
    query, _, body = data.partition(b"\n")
    return _means_something("/v2/keys/a", query.decode("utf-8", "surrogateescape"), body)


def _means_something(path: str, query: str, body: bytes) -> bool:
    accepted = False
    for method in METHODS:
        try:
            operation = parse_keys(method, path, query, FORM, body).operation
        except EtcdError:
            continue
        accepted = True
        assert not isinstance(operation, Sync)
        assert operation.path == "/" or not operation.path.endswith("/")
        assert clean_path(operation.path) == operation.path
        if method in ("PUT", "POST", "DELETE"):
            _apply(operation)
    return accepted


def _apply(command: Any) -> None:
    """A command that a client can send must not raise an exception on the members, because that would stop them all."""
    (unpacked,) = unpack_value(pack_value([command]))
    EtcdStateMachine(Store()).apply(named([unpacked]), Position(1, 1, 1_700_000_000_000_000_000))


def json(data: bytes) -> bool:
    """All JSON parsers agree whether the input is valid."""
    accepted = False
    for read in (json_values.loads, read_user, read_role, parse_peer_urls):
        try:
            read(data)
            accepted = True
        except (JsonError, UrlError):
            continue
    return accepted


def credentials(data: bytes) -> bool:
    """The value of an `Authorization` header."""
    login = parse_basic(data)
    if login is None:
        return False
    try:
        check_length(login.password)
    except BadPassword:
        return False
    return True


def request_head(data: bytes) -> bool:
    """The bytes of a connection. Its requests must not depend on how the data is split, or on which form of the parser
    reads them. Only the limits may: they count what has come so far."""
    whole = _requests([data])
    assert whole == _requests([data[: len(data) // 2], data[len(data) // 2 :]]) or len(data) > MAX_HEADER_BYTES
    if (body := WholeRequests().body(data)) is not None:
        assert [found for *_, found in whole] in ([], [body])
    return bool(whole)


def _requests(pieces: list[bytes]) -> list[tuple[str, str, bytes]]:
    """The complete requests before the first refusal."""
    found = []
    with contextlib.suppress(BadRequest):
        for request, body in requests_in(pieces):
            found.append((request.method, request.target, body))
    return found


def frames(data: bytes) -> bool:
    """The stream of a peer. A decoded message can be encoded and decoded again, and stays the same."""
    try:
        messages = FrameReader().feed(data)
    except FrameError:
        return False
    for message in messages:
        assert decode_message(encode_frame(message)[4:]) == message
    return bool(messages)


def wal_record(data: bytes) -> bool:
    """One record of the log, and the payloads of both kinds."""
    accepted = False
    for decode in (decode_head, decode_save):
        try:
            decode(data)
            accepted = True
        except ValueError:
            continue
    try:
        return read_record(memoryview(data), 0, 0, 0) is not None or accepted
    except BadRecord:
        return accepted


def wal_file(data: bytes) -> bool:
    """A file of the log: it contains the written records, or is reported as damaged."""
    with tempfile.TemporaryDirectory(prefix="fuzz-") as directory:
        Path(directory, _wal_name()).write_bytes(data)
        try:
            replayed, _ = read_log(RealDisk(), directory, 0)
        except DataCorrupt:
            return False
    last = replayed.entries.last_index
    found = list(replayed.entries.entries(1, last + 1, 1 << 30)) if last else []
    assert found == ENTRIES[:last], "a damaged log must never look like another one"
    return True


def snapshot_file(data: bytes) -> bool:
    """A snapshot file: it is returned as written, or refused as a whole."""
    with tempfile.TemporaryDirectory(prefix="fuzz-") as directory:
        snapshotter = Snapshotter(RealDisk(), directory)
        Path(snapshotter.path(SnapshotName.of(SNAPSHOT))).write_bytes(data)
        try:
            content = b"".join(snapshotter.open_reader(SNAPSHOT).pieces())
        except DataCorrupt:
            return False
    assert content == b"".join(snapshot.dump(_store()))
    return True


TARGETS: dict[str, Target] = {
    "target": target,
    "form": form,
    "json": json,
    "credentials": credentials,
    "request_head": request_head,
    "http1_connection": http1_connection.target,
    "frames": frames,
    "wal_record": wal_record,
    "wal_file": wal_file,
    "snapshot_file": snapshot_file,
    "etcd_snapshot": etcd_snapshots.target,
    **grpc_targets.TARGETS,
}

# The initial inputs, besides the corpus

ENTRIES = [Entry(1, index, EntryType.NORMAL, b"data %d" % index) for index in range(1, 6)]
MESSAGE = Message(MessageType.APP, 2, 1, 3, 1, 0, tuple(ENTRIES), 2)


def seeds(name: str) -> list[bytes]:
    made = _SEEDS.get(name)
    return made() if made is not None else []


def _store() -> Store:
    store = Store()
    store.set("/a/b", "value", False, 10, False, 1)
    store.create("/q", "v", False, True, None, 2)
    store.delete("/a", True, True, 3)
    return store


def _wal_seeds() -> list[bytes]:
    with tempfile.TemporaryDirectory(prefix="fuzz-") as directory:
        log = WAL.create(RealDisk(), directory, Metadata(1, 2), segment_bytes=1 << 14)
        save(log, HardState(1, 1, 3), ENTRIES[:3])
        save(log, HardState(1, 1, 5), ENTRIES[3:])
        log.close()
        return [Path(directory, _wal_name()).read_bytes()]


@cache
def _wal_name() -> str:
    with tempfile.TemporaryDirectory(prefix="fuzz-") as directory:
        WAL.create(RealDisk(), directory, Metadata(1, 2), segment_bytes=1 << 14).close()
        return next(Path(directory).iterdir()).name


def _snapshot_seeds() -> list[bytes]:
    with tempfile.TemporaryDirectory(prefix="fuzz-") as directory:
        Snapshotter(RealDisk(), directory).write(SNAPSHOT, b"header", snapshot.dump(_store()))
        return [next(Path(directory).iterdir()).read_bytes()]


def _packed(*values: Any) -> list[bytes]:
    return [msgpack.packb(value) for value in values]


_SEEDS: dict[str, Callable[[], list[bytes]]] = {
    "target": lambda: [
        b"/v2/keys/a/../b%2fc?recursive=true&wait=false&ttl=5",
        b"http://a/v2/keys/%ff//x?prevExist=true",
    ],
    "form": lambda: [b"ttl=5&prevValue=a\nvalue=x&dir=false&prevIndex=7", b"sorted=1\nrefresh=true&ttl=%35;x"],
    "json": lambda: [
        b'{"user":"a","password":"\\u0041","roles":["r",null]}',
        b'{"peerURLs":["http://a:1"]}',
        b'{"role":"r","grant":{"kv":{"read":["/*"]}}}',
    ],
    "credentials": lambda: [b"Basic cm9vdDpycA==", b"basic Og=="],
    "request_head": lambda: [
        b"PUT /v2/keys/a HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n3;x=y\r\nabc\r\n0\r\nT: u\r\n\r\n"
    ],
    "http1_connection": http1_connection.seeds,
    "frames": lambda: [encode_frame(MESSAGE), bytes(4) + encode_frame(MESSAGE._replace(entries=()))],
    "wal_record": lambda: [
        b"".join(encode_save(HardState(1, 1, 3), ENTRIES, Mark(3, 1, False))),
        *_packed([1, 0, 1, 1, 2, 0, [1, 1, 3]]),
    ],
    "wal_file": _wal_seeds,
    "snapshot_file": _snapshot_seeds,
    "etcd_snapshot": etcd_snapshots.seeds,
    **grpc_targets.SEEDS,
}
