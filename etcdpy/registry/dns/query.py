"""Reads queries, and writes responses to them (RFC 1035, and RFC 6891 for EDNS)."""

from __future__ import annotations

import struct
from typing import Final, NamedTuple

from etcdpy.registry.dns.answer import Answer
from etcdpy.registry.dns.wire import HEADER_BYTES, LONGEST_NAME, OPT, POINTER

NOERROR, FORMERR, SERVFAIL, NXDOMAIN, NOTIMP, REFUSED, BADVERS = 0, 1, 2, 3, 4, 5, 16

IS_RESPONSE: Final = 0x8000
OPCODE: Final = 0x7800
IS_AUTHORITATIVE: Final = 0x0400
IS_TRUNCATED: Final = 0x0200
RECURSION_DESIRED: Final = 0x0100
RECURSION_AVAILABLE: Final = 0x0080
CHECKING_DISABLED: Final = 0x0010
COPIED: Final = OPCODE | RECURSION_DESIRED | CHECKING_DISABLED
"""The flags of a query that its response has, too."""

PLAIN_UDP_BYTES: Final = 512
"""The largest packet for a client without EDNS."""

UDP_BYTES: Final = 4096
"""The largest packet that this server receives and sends with UDP."""

DNSSEC_OK: Final = 0x8000
NOTHING: Final = Answer()


class Query(NamedTuple):
    packet: bytes
    end: int
    """The end of the question in the packet."""
    name: bytes
    """In lower case."""
    kind: int
    klass: int
    version: int | None
    """The version of EDNS, or None without it."""
    payload: int
    """The largest UDP packet that the client can receive."""
    edns_flags: int

    def limit(self, without_edns: int) -> int:
        """The largest packet for the client. The argument is the limit for clients without EDNS."""
        return max(without_edns, min(self.payload, UDP_BYTES))

    def respond(self, answer: Answer, code: int, flags: int, limit: int) -> bytes:
        """`limit` is the one for clients without EDNS."""
        options = b""
        if self.version is not None:  # an OPT record, whose fields have other meanings than in other records
            options = b"\0" + struct.pack(">HHBBHH", OPT, UDP_BYTES, code >> 4, 0, self.edns_flags & DNSSEC_OK, 0)
        room = self.limit(limit) - self.end - len(options)
        head, body = answer.head, answer.body
        if answer.size > room:
            head, body, is_cut = answer.part(room)
            flags |= IS_TRUNCATED if is_cut else 0
        elif not body:
            body = answer.shuffled()
        if options:
            head = head[:6] + (int.from_bytes(head[6:]) + 1).to_bytes(2)
        flags |= IS_RESPONSE | int.from_bytes(self.packet[2:4]) & COPIED | code & 0xF
        return b"".join([self.packet[:2], flags.to_bytes(2), head, self.packet[HEADER_BYTES : self.end], body, options])


def refusal(packet: bytes, code: int) -> bytes:
    """A response to a packet without a valid question."""
    flags = IS_RESPONSE | int.from_bytes(packet[2:4]) & COPIED | code
    return packet[:2] + flags.to_bytes(2) + bytes(8)


def read_query(packet: bytes) -> Query:
    """Raises ValueError, IndexError or struct.error if the packet isn't one question with at most one OPT record."""
    questions, answers, authorities, others = struct.unpack_from(">4H", packet, 4)
    if (questions, answers, authorities) != (1, 0, 0):
        raise ValueError("not one question")
    end = _end_of_name(packet, HEADER_BYTES)
    name = packet[HEADER_BYTES:end].lower()
    kind, klass = struct.unpack_from(">HH", packet, end)
    start = question_end = end + 4
    version, payload, flags = None, 0, 0
    for _ in range(others):
        owner, start = start, _end_of_name(packet, start, with_pointer=True)
        other, size, _, its_version, its_flags, length = struct.unpack_from(">HHBBHH", packet, start)
        start += 10 + length
        if other == OPT:
            if version is not None or packet[owner]:
                raise ValueError("a second OPT record, or one with a name")
            version, payload, flags = its_version, size, its_flags
    if start != len(packet):
        raise ValueError("more or less bytes than announced")
    return Query(packet, question_end, name, kind, klass, version, payload, flags)


def _end_of_name(packet: bytes, start: int, *, with_pointer: bool = False) -> int:
    end = start
    while length := packet[end]:
        if with_pointer and length >= POINTER >> 8:
            return end + 2
        if length > 63:
            raise ValueError("an unknown kind of label")
        end += 1 + length
        if end - start >= LONGEST_NAME:
            raise ValueError("the name is too long")
    return end + 1
