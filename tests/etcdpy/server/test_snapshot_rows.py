"""The common parts of the stores' snapshots. The tests of the stores have their formats."""

from __future__ import annotations

import gc

import pytest

from etcdpy.server.snapshot_rows import PIECE_BYTES, SnapshotFormatError, collector_off, expect, packed, unpacked


@pytest.mark.parametrize("size", [PIECE_BYTES - 4, PIECE_BYTES - 3, PIECE_BYTES - 2])
def test_no_piece_is_empty_or_too_large(size: int) -> None:
    """An empty piece would end a part of the snapshot. msgpack adds three bytes to the value."""
    pieces = list(packed([bytes(size)]))
    assert all(0 < len(piece) <= PIECE_BYTES for piece in pieces)
    assert list(unpacked(pieces)) == [bytes(size)]


@pytest.mark.parametrize("was_on", [True, False])
def test_the_garbage_collector_pauses_during_loading(was_on: bool) -> None:
    (gc.enable if was_on else gc.disable)()
    try:
        with collector_off():
            assert not gc.isenabled()
        assert gc.isenabled() == was_on
    finally:
        gc.enable()


@pytest.mark.parametrize("values", [[], ["events"]])
def test_a_missing_marker_is_an_error(values: list[str]) -> None:
    with pytest.raises(SnapshotFormatError, match="'nodes'"):
        expect("nodes", iter(values))
