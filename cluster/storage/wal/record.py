"""The format of a record in the write-ahead log, version 1.

    offset  size
    0       2     marker   0xEC 0xD1, never zero
    2       1     kind     1 head, 2 save; plus 0x80, the barrier bit
    3       1     mask     every payload byte is XORed with it; 0 except for payloads with long runs of zeros
    4       4     length   of the payload in bytes, little-endian, like all numbers here
    8       4     crc      CRC-32 of the record's position (segment number, offset), bytes 0..7 and the masked payload
    12      4     chain    CRC-32 of the previous record's chain value and bytes 0..11
    16      ...   payload  msgpack
            1     end      0xED, never zero
            ...   zeros    up to a multiple of 512, so that the next record begins in a new sector

The first record of each segment is a head. Its payload is `[version, sequence, index, cluster id, member id, chain
value at the end of the previous segment, hard state]`. All others are saves: `[hard state or nil, [entry, ...], mark or
nil]`, where a hard state is `[term, vote, commit]`, an entry `[term, index, type, data]`, and a mark `[index, term,
installed]`.

The format makes it possible to distinguish a write that a power cut has interrupted from damage:

- A disk writes a sector of 512 bytes completely or not at all. Each record has its own sectors, and they contained
  zeros before. So after a power cut, some sectors of the last record are all zeros.
- A complete record has no such sector, because of the marker, the mask and the end byte. So a bad record without one is
  damaged.
- The chain value protects the header, so that a damaged length is never used.
- The CRC protects a single record. It includes the position, so that a copy of a record inside a value is never read as
  one.
- The barrier bit says that all earlier records were synced before this one was written. So a bad record before it is
  damaged.
- The space for a record is filled with zeros before it is used. So a file that ends early is damaged.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from enum import IntEnum
from typing import Any, Final, NamedTuple

import msgpack
from zlib_ng.zlib_ng import crc32

from cluster.packing import pack_in_parts
from cluster.storage.disk import SECTOR_BYTES
from cluster.storage.failures import DataCorrupt
from raft.messages import Entry, HardState

FORMAT_VERSION: Final = 1
MAX_PAYLOAD_BYTES: Final = 64 << 20
"""The reader rejects larger records, so the writer never writes one."""

MARKER: Final = b"\xec\xd1"
_BARRIER: Final = 0x80
_KIND_MASK: Final = 0x7F
_END: Final = b"\xed"
_ZERO_SECTOR: Final = b"\0" * SECTOR_BYTES
_ZERO_HEADER: Final = b"\0" * 16
_CHECKED_HEADER: Final = struct.Struct("<2sBBI")
_CRC: Final = struct.Struct("<I")
_HEADER: Final = struct.Struct("<2sBBIII")
_PLACE: Final = struct.Struct("<QQ")
HEADER_BYTES: Final = _HEADER.size

_from_row: Final[Any] = tuple.__new__
"""A start may read a million records, and the constructor of a NamedTuple is interpreted."""


class CorruptLog(DataCorrupt):
    """The write-ahead log is damaged in a way that a power failure cannot explain. The member must not start."""


class RecordTooLarge(ValueError):
    """The record is larger than the limit. Nothing was written."""


class Kind(IntEnum):
    HEAD = 1
    SAVE = 2


class Head(NamedTuple):
    """A segment's first record. `chain` and `hard_state` are those at the end of the previous segment."""

    version: int
    sequence: int
    index: int  # type: ignore[assignment]  # hides the method tuple.index, which is not used here
    cluster_id: int
    member_id: int
    chain: int
    hard_state: HardState


class Mark(NamedTuple):
    """Records that the snapshot at `index` is complete on disk. An `installed` snapshot came from the leader, and
    replaces the log. Otherwise, this member has made it, and the log continues."""

    index: int  # type: ignore[assignment]  # hides the method tuple.index, which is not used here
    term: int
    installed: bool


class Save(NamedTuple):
    hard_state: HardState | None
    entries: list[Entry]
    mark: Mark | None


class Record(NamedTuple):
    """`payload` may be a view of the bytes from which the record was read."""

    kind: int
    payload: bytes | memoryview
    end: int
    chain: int
    barrier: bool


class BadRecord(Exception):
    """There is no valid record at this position. `torn` says whether an interrupted write can be the reason."""

    def __init__(self, reason: str, *, torn: bool) -> None:
        super().__init__(reason)
        self.torn = torn


# Writing.


def encode_record(
    kind: Kind, parts: list[bytes], *, barrier: bool, chain: int, sequence: int, offset: int
) -> tuple[bytes, int]:
    """The record's bytes, padded to complete sectors, and the new chain value. The payload comes in parts, which are
    copied once. Raises RecordTooLarge."""
    length = sum(map(len, parts))
    if length > MAX_PAYLOAD_BYTES:
        raise RecordTooLarge(f"a record of {length} bytes exceeds the limit of {MAX_PAYLOAD_BYTES}")
    flags = int(kind) | (_BARRIER if barrier else 0)
    record, next_chain = _join_record(flags, 0, parts, length, chain, sequence, offset)
    if length < SECTOR_BYTES or record.find(_ZERO_SECTOR, HEADER_BYTES, HEADER_BYTES + length) < 0:
        return record, next_chain
    # The mask is a byte that the payload does not repeat for a whole sector. If it repeats all 256 bytes, the mask is
    # 0. If such a record is the last one and damaged, it may count as torn.
    payload = record[HEADER_BYTES : HEADER_BYTES + length]
    mask = next((byte for byte in range(256) if bytes([byte]) * SECTOR_BYTES not in payload), 0)
    payload = _apply_mask(payload, mask)
    return _join_record(flags, mask, [payload], length, chain, sequence, offset)


def _join_record(
    flags: int, mask: int, parts: list[bytes], length: int, chain: int, sequence: int, offset: int
) -> tuple[bytes, int]:
    checked = _CHECKED_HEADER.pack(MARKER, flags, mask, length)
    crc = crc32(_PLACE.pack(sequence, offset) + checked)
    for part in parts:
        crc = crc32(part, crc)
    checked += _CRC.pack(crc)
    chain = crc32(checked, chain)
    padding = -(HEADER_BYTES + length + 1) % SECTOR_BYTES
    return b"".join([checked, _CRC.pack(chain), *parts, _END, _ZERO_SECTOR[:padding]]), chain


def _crc_of(header: bytes, payload: memoryview, sequence: int, offset: int) -> int:
    return crc32(payload, crc32(_PLACE.pack(sequence, offset) + header[:8]))


def _apply_mask(payload: bytes, mask: int) -> bytes:
    return payload.translate(bytes(byte ^ mask for byte in range(256)))


def encode_head(head: Head) -> bytes:
    packed: bytes = msgpack.packb(head)
    return packed


def encode_save(hard_state: HardState | None, entries: Sequence[Entry], mark: Mark | None) -> list[bytes]:
    """The parts of the payload."""
    return pack_in_parts((hard_state, entries, mark), 1)


# Reading.


def stated_bytes(data: memoryview, place: int) -> int:
    """How many bytes `read_record` needs for the record at this place, as far as its unchecked header tells."""
    if place + HEADER_BYTES > len(data):
        return HEADER_BYTES
    length: int = _HEADER.unpack_from(data, place)[3]
    return record_bytes(length) if length <= MAX_PAYLOAD_BYTES else HEADER_BYTES


def read_record(data: memoryview, offset: int, sequence: int, chain: int, start: int = 0) -> Record | None:
    """The record at `offset` of a file, or None if there are only zeros instead of a header. `data` has the file from
    the sector at `start` on. Raises BadRecord."""
    place = offset - start
    header = data[place : place + HEADER_BYTES].tobytes()
    if _ZERO_HEADER.startswith(header):
        return None
    if len(header) < HEADER_BYTES:
        raise BadRecord("the file ends within a header", torn=False)
    fields: tuple[bytes, int, int, int, int, int] = _HEADER.unpack(header)
    marker, kind, mask, length, crc, stated_chain = fields
    if marker != MARKER or length > MAX_PAYLOAD_BYTES or crc32(header[:12], chain) != stated_chain:
        raise BadRecord("damaged header", torn=False)
    end = place + HEADER_BYTES + length + len(_END)
    if end > len(data):
        raise BadRecord("the file ends within a record", torn=False)  # not torn: the space existed before the write
    payload = data[place + HEADER_BYTES : end - 1]
    if data[end - 1] != _END[0] or _crc_of(header, payload, sequence, offset) != crc:
        raise BadRecord("checksum mismatch", torn=_lacks_sector(data, place, end))
    row = kind & _KIND_MASK, _unmasked(payload, mask), start + _aligned(end), stated_chain, bool(kind & _BARRIER)
    record: Record = _from_row(Record, row)
    return record


def payload_of(data: bytes, sequence: int, offset: int) -> bytes | memoryview:
    """Reads a record again that was valid at this position. Raises ValueError."""
    if len(data) >= HEADER_BYTES:
        _, _, mask, length, crc, _ = _HEADER.unpack_from(data)
        payload = memoryview(data)[HEADER_BYTES : HEADER_BYTES + length]
        if _crc_of(data, payload, sequence, offset) == crc:
            return _unmasked(payload, mask)
    raise ValueError("checksum mismatch")


def _unmasked(payload: memoryview, mask: int) -> bytes | memoryview:
    return _apply_mask(payload.tobytes(), mask) if mask else payload


def _aligned(offset: int) -> int:
    return -(-offset // SECTOR_BYTES) * SECTOR_BYTES


def _has_valid_crc(data: memoryview, offset: int, sequence: int) -> bool:
    """Whether there is a record with a valid CRC at `offset`, without checking its chain value."""
    _, _, _, length, crc, _ = _HEADER.unpack_from(data, offset)
    payload_start = offset + HEADER_BYTES
    end = payload_start + length
    if end + 1 > len(data) or data[end] != _END[0]:
        return False
    return bool(_crc_of(data[offset:payload_start].tobytes(), data[payload_start:end], sequence, offset) == crc)


def _lacks_sector(data: memoryview, start: int, end: int) -> bool:
    """Whether a sector in `start..end` has only zeros, and so was never written."""
    while start < end:
        sector_end = min(end, (start // SECTOR_BYTES + 1) * SECTOR_BYTES)
        if data[start:sector_end] == _ZERO_SECTOR[: sector_end - start]:
            return True
        start = sector_end
    return False


def record_bytes(payload_bytes: int) -> int:
    """The size of a record on disk, with padding."""
    return _aligned(HEADER_BYTES + payload_bytes + len(_END))


def find_record(data: bytes, offset: int, sequence: int) -> tuple[int, Record] | None:
    """The first record after `offset` that has a valid CRC, with its position. Its chain value is not checked."""
    view = memoryview(data)
    place = data.find(MARKER, offset + 1)
    while 0 <= place <= len(data) - HEADER_BYTES:
        if place % SECTOR_BYTES == 0 and _has_valid_crc(view, place, sequence):
            _, kind, mask, length, _, chain = _HEADER.unpack_from(view, place)
            payload = _unmasked(view[place + HEADER_BYTES : place + HEADER_BYTES + length], mask)
            return place, Record(kind & _KIND_MASK, payload, place + record_bytes(length), chain, bool(kind & _BARRIER))
        place = data.find(MARKER, place + 1)
    return None


def find_barrier(data: bytes, offset: int, sequence: int) -> int | None:
    """The position of the first valid record after `offset` that has the barrier bit, or None."""
    while (found := find_record(data, offset, sequence)) is not None:
        offset, record = found
        if record.barrier:
            return offset
    return None


def decode_head(payload: bytes | memoryview) -> Head:
    """Raises ValueError if the payload is not a head, or has another version."""
    try:
        version, sequence, index, cluster_id, member_id, chain, hard_state = _unpack(payload)
        if version != FORMAT_VERSION:
            raise ValueError(f"format version {version} is not supported, expected {FORMAT_VERSION}")
        return Head(version, sequence, index, cluster_id, member_id, chain, HardState(*hard_state))
    except TypeError as error:
        raise ValueError("invalid head") from error


def decode_save(payload: bytes | memoryview) -> Save:
    """Raises ValueError if the payload is not a save."""
    try:
        hard_state, rows, mark = _unpack(payload)
        if hard_state is not None:
            hard_state = _named(HardState, hard_state, 3)
        entries = [_named(Entry, row, 4) for row in rows]
        save: Save = _from_row(Save, (hard_state, entries, None if mark is None else Mark(*mark)))
        return save
    except TypeError as error:
        raise ValueError("invalid save") from error


def _named(kind: Any, row: Any, length: int) -> Any:
    if len(row) != length:
        raise TypeError(f"{length} fields expected")
    return _from_row(kind, row)


def _unpack(payload: bytes | memoryview) -> Any:
    return msgpack.unpackb(payload, strict_map_key=False)  # raises only ValueErrors
