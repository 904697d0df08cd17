"""Large entries reach the log and the peers with few copies, and in the same bytes as small ones."""

import random
from itertools import pairwise
from unittest.mock import Mock

import msgpack
import pytest

from cluster.packing import LARGE_BYTES, pack_in_parts
from cluster.storage.disk import RealDisk
from cluster.storage.wal.record import CorruptLog
from cluster.storage.wal.repair import Metadata, read_log
from cluster.storage.wal.salvage import SalvagedLog
from cluster.storage.wal.wal import WAL
from cluster.transport.frame import PING, FrameReader, encode_frame
from cluster.transport.outbound import Outbound
from cluster.transport.stats import TransportStats
from raft.messages import ConfState, Entry, HardState, Snapshot
from tests.cluster.storage.wal.wal_harness import listed, save
from tests.cluster.transport.transport_harness import append, heartbeat
from tests.support.copies import copies_at_once, cut_anywhere
from tests.support.disk import FakeDisk

SIZES = [0, 1, 300, 4000, 9000, LARGE_BYTES - 1, LARGE_BYTES, 65_535, 65_536, 100_000]
LARGE = random.Random(0).randbytes(1 << 20)


def some_entries(dice, first=1):
    """Half of them are zeros, for which a record needs a mask."""
    sizes = dice.choices(SIZES, k=dice.randrange(5))
    return [Entry(1, first + at, 0, dice.choice([dice.randbytes, bytes])(size)) for at, size in enumerate(sizes)]


def test_the_parts_are_what_msgpack_packs():
    dice = random.Random(1)
    for _ in range(200):
        before, after = [HardState(1, 2**64 - 1, 3), None][: dice.randrange(3)], [b"x"] * dice.choice([0, 1, 20])
        fields = (*before, some_entries(dice, dice.getrandbits(40)), *after)
        parts = pack_in_parts(fields, len(before))
        assert b"".join(parts) == msgpack.packb(fields)
        assert all(parts)


def test_a_large_entry_reaches_the_connection_without_a_copy():
    transport = Mock(is_closing=bool, get_write_buffer_size=int)
    transport.writelines.return_value = None  # compiled code checks it
    outbound, messages = Outbound(2, stats := TransportStats(), Mock()), [heartbeat(1, 2), append(1, 2, LARGE)]
    outbound.connected(transport)
    outbound.send(messages, 0.0)
    (parts,) = transport.writelines.call_args.args
    assert any(part is LARGE for part in parts)
    assert FrameReader().feed(b"".join(parts)) == messages
    assert stats.follower(2).sent_bytes == len(b"".join(parts))


def test_large_frames_may_arrive_in_any_pieces():
    dice = random.Random(2)
    for _ in range(50):
        messages = [append(1, 2, dice.randbytes(size)) for size in dice.choices(SIZES, k=4)]
        reader, pieces = FrameReader(), cut_anywhere(PING.join(map(encode_frame, messages)), dice)
        assert [message for piece in pieces for message in reader.feed(piece)] == messages


@pytest.mark.parametrize(("piece_bytes", "copies"), [(2 << 20, 1), (65_536, 2)])
def test_a_received_entry_is_copied_to_join_its_frame_and_to_decode_it(piece_bytes, copies):
    frame, reader = encode_frame(append(1, 2, LARGE)), FrameReader()
    pieces = [frame[at : at + piece_bytes] for at in range(0, len(frame), piece_bytes)]
    assert copies_at_once(lambda: [reader.feed(piece) for piece in pieces], len(LARGE)) == copies


def test_a_frame_in_tiny_pieces_needs_no_more_memory():
    frame, reader = encode_frame(append(1, 2, LARGE)), FrameReader()
    assert copies_at_once(lambda: any(reader.feed(frame[at : at + 10]) for at in range(0, 50_000, 10)), 50_000) == 1


def test_a_large_entry_is_copied_once_for_the_log():
    disk = FakeDisk()
    disk.mkdir("/wal")
    wal = WAL.create(disk, "/wal", Metadata(1, 2))
    assert copies_at_once(lambda: wal.prepare(HardState(1), [Entry(1, 1, 0, LARGE)]), len(LARGE)) == 1


def test_records_of_all_sizes_are_read_again_and_their_damage_is_found():
    dice, disk, entries, offsets = random.Random(3), FakeDisk(), [], []
    disk.mkdir("/wal")
    wal = WAL.create(disk, "/wal", Metadata(1, 2))
    for _ in range(30):
        offsets.append(wal.offset)
        save(wal, HardState(1), added := some_entries(dice, len(entries) + 1))
        entries += added
    assert listed(read_log(disk, "/wal", 0, memory_bytes=0)[0]).entries == entries
    for start, end in pairwise(offsets):
        place = dice.choice([start + 6, dice.randrange(start, max(start + 16, end - 512))])  # the length, or any byte
        byte = disk.pread(wal.handle, 1, place)
        disk.pwrite(wal.handle, bytes([byte[0] ^ 4]), place)
        with pytest.raises(CorruptLog, match=f"offset {start}: .*a later record, at {end}, is valid"):
            read_log(disk, "/wal", 0)
        disk.pwrite(wal.handle, byte, place)


def test_the_check_at_a_start_does_not_hold_a_file_in_memory(tmp_path):
    wal = WAL.create(RealDisk(), str(tmp_path), Metadata(1, 2))
    for index in range(1, 81):
        save(wal, None, [Entry(1, index, 0, LARGE[:100_000])], sync=False)
    wal.close()
    assert copies_at_once(lambda: read_log(RealDisk(), str(tmp_path), 0, memory_bytes=0), wal.offset) == 0


@pytest.mark.parametrize("length", [b"\1\0\0\0", b"\0\0\0\3", b"\xff\xff\xff\xff"])
def test_a_salvage_needs_no_memory_for_each_damaged_length(length):
    disk, offsets, found = FakeDisk(), [], []
    disk.mkdir("/wal")
    wal = WAL.create(disk, "/wal", Metadata(1, 2))
    for index in range(1, 201):
        offsets.append(wal.offset)
        save(wal, None, [Entry(1, index, 0, LARGE[:9000])])
    for offset in offsets[::2]:
        disk.pwrite(wal.handle, length, offset + 4)

    def salvage():
        found.extend(SalvagedLog(disk, "/wal", Snapshot(0, 0, ConfState()), 1).damage)

    assert copies_at_once(salvage, disk.size(wal.handle)) <= 2
    assert [damage.offset for damage in found] == offsets[::2]
