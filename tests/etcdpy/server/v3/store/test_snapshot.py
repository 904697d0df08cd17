"""The format of snapshots. `test_store.py` tests that a loaded store behaves like the saved one."""

from __future__ import annotations

import gc
from typing import Any

import msgpack
import pytest

from etcdpy.server.snapshot_rows import PIECE_BYTES, SnapshotFormatError
from etcdpy.server.v3.commands import DeleteRange, Put, Range, Txn
from etcdpy.server.v3.store.snapshot import dump, load
from etcdpy.server.v3.store.store import Store

HEADER: dict[str, Any] = {"format": "etcdpy versioned store", "version": 1, "revision": 5, "compacted": 3}
ROWS: list[Any] = [
    *("leases", [7, 60, 60_000_000_001]),
    *("keys", [b"a", b"2", 2, 3, 2, 7]),
    *("compacted", [b"a", b"2", 2, 3, 2, 7]),
    *("changes", [[b"b", b"3", 0]], [[b"a"]]),
    *("end", [1, 1, 1, 2]),
]


def packed(*values: Any) -> list[bytes]:
    return [b"".join(map(msgpack.packb, values))]


def test_the_format_stays_readable_for_other_versions() -> None:
    store = Store()
    store.grant_lease(7, 60, 1)
    for put in (Put(b"a", b"1"), Put(b"a", b"2", 7), Put(b"b", b"3")):
        store.put(put)
    store.delete_range(DeleteRange(b"a"))
    store.compact(3)
    assert list(dump(store.keys)) == list(dump(load(packed(HEADER, *ROWS)))) == packed(HEADER, *ROWS)
    store.trim(100)
    assert load(dump(store.keys)).bytes == store.keys.bytes


DAMAGED: list[list[Any]] = [
    *([HEADER, *ROWS[:count]] for count in range(len(ROWS))),
    [HEADER, *ROWS[:-1], [0, 1, 1, 2]],
    [{**HEADER, "revision": 6}, *ROWS],
    [{**HEADER, "version": 2}, *ROWS],
    [{**HEADER, "format": "etcdpy store"}, *ROWS],
]


@pytest.mark.parametrize("values", DAMAGED)
def test_incomplete_and_unknown_snapshots_are_refused(values: list[Any]) -> None:
    collects = gc.isenabled()
    with pytest.raises(SnapshotFormatError):
        load(packed(*values))
    assert gc.isenabled() == collects


def test_a_large_value_is_saved_in_small_pieces() -> None:
    store = Store()
    store.put(Put(b"a", value := bytes(5 * PIECE_BYTES)))
    pieces = list(dump(store.keys))
    assert max(map(len, pieces)) <= PIECE_BYTES
    assert load(pieces).living[b"a"].value == value


def test_a_loaded_store_has_the_same_size_order_and_leases() -> None:
    store = Store()
    store.grant_lease(7, 60, 0)
    for put in (Put(b"c", b"1"), Put(b"a", b"22", 7), Put(b"gone"), Put(b"b")):
        store.put(put)
    store.txn(Txn([], [DeleteRange(b"gone"), Put(b"b", b"333")], []))
    store.compact(store.revision)
    store.revoke_lease(7)
    store.trim(100)
    loaded = Store()
    loaded.restore(load(dump(store.keys)))
    assert (loaded.bytes, loaded.keys.living_bytes) == (store.bytes, store.keys.living_bytes)
    assert len(loaded.keys.leases) == 0
    for revision, keys in ((0, [b"b", b"c"]), (store.keys.compacted, [b"a", b"b", b"c"])):
        assert [record.key for record in loaded.range(Range(b"a", b"z", revision=revision)).records] == keys


def test_the_compacted_revision_keeps_the_deletion_of_a_key_that_it_created_again() -> None:
    store = Store()
    store.put(Put(b"a"))
    store.txn(Txn([], [DeleteRange(b"a", b"\0"), Put(b"a")], []))
    store.compact(3)
    loaded = load(dump(store.keys))
    assert [record.version for record in loaded.history.at(3)] == [0, 1]
    assert loaded.bytes == loaded.living_bytes, "the key counts once"


def test_a_stream_without_a_header_is_refused() -> None:
    with pytest.raises(SnapshotFormatError, match="not a snapshot"):
        load(packed(*ROWS))
