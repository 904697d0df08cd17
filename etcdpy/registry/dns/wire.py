"""Names and records as DNS sends them (RFC 1035)."""

from __future__ import annotations

import struct
from ipaddress import IPv4Address, IPv6Address
from typing import Final

A, NS, CNAME, SOA, PTR, MX, TXT, AAAA, SRV, OPT, HTTPS = 1, 2, 5, 6, 12, 15, 16, 28, 33, 41, 65
ANY: Final = 255
IN: Final = 1

TCP_BYTES: Final = 65_535
"""The largest packet. With UDP, clients have lower limits."""

LONGEST_NAME: Final = 255
LONGEST_STRING: Final = 255
LONGEST_TTL: Final = 2**31 - 1

HEADER_BYTES: Final = 12
POINTER: Final = 0xC000
"""Added to an offset in the packet, it stands for the name there."""

SAME_NAME: Final = struct.pack(">H", POINTER | HEADER_BYTES)
"""The name in the question, as the owner of a record."""

_TARGET_OFFSETS: Final = {SRV: 16, MX: 12}
_LENGTHS: Final = {length: bytes([length]) for length in range(1, 64)}
"""The byte in front of a label. No other lengths are possible."""


def encode_labels(labels: list[bytes]) -> bytes:
    """Raises ValueError if DNS can't express the name. The result is in lower case, because names are compared so."""
    try:
        name = b"".join([_LENGTHS[len(label)] + label for label in labels]) + b"\0"
    except KeyError:
        raise ValueError(f"{b'.'.join(labels)!r}: a label is empty or too long") from None
    if len(name) > LONGEST_NAME:
        raise ValueError(f"{b'.'.join(labels)!r}: the name is too long")
    return name.lower()


def encode_name(name: str) -> bytes:
    """Raises ValueError as above. A name with other letters than ASCII is written in UTF-8."""
    return encode_labels(name.removesuffix(".").encode().split(b"."))


def labels_of(name: bytes) -> list[bytes]:
    """The labels of an encoded name without pointers."""
    labels, start = [], 0
    while length := name[start]:
        labels.append(name[start + 1 : start + 1 + length])
        start += 1 + length
    return labels


def record(kind: int, ttl: int, data: bytes) -> bytes:
    """A record without its owner. Raises ValueError if the data is too long."""
    if len(data) > 0xFFFF:
        raise ValueError(f"a record of {len(data)} bytes")
    return struct.pack(">HHIH", kind, IN, ttl, len(data)) + data


def kind_of(record: bytes) -> int:
    return int.from_bytes(record[:2])


def ttl_of(record: bytes) -> int:
    return int.from_bytes(record[4:8])


def with_ttl(record: bytes, ttl: int) -> bytes:
    return record[:4] + ttl.to_bytes(4) + record[8:]


def address_record(address: IPv4Address | IPv6Address, ttl: int) -> bytes:
    return record(A if address.version == 4 else AAAA, ttl, address.packed)


def text_record(text: str, ttl: int) -> bytes:
    """A text longer than 255 bytes is divided into several strings of the same record."""
    data = text.encode()
    parts = [data[start : start + LONGEST_STRING] for start in range(0, len(data) or 1, LONGEST_STRING)]
    return record(TXT, ttl, b"".join([bytes([len(part)]) + part for part in parts]))


def service_record(priority: int, weight: int, port: int, target: bytes, ttl: int) -> bytes:
    return record(SRV, ttl, struct.pack(">HHH", priority, weight, port) + target)


def target_of(record: bytes) -> bytes:
    """The name to which an SRV, MX, NS or CNAME record points."""
    return record[_TARGET_OFFSETS.get(kind_of(record), 10) :]
