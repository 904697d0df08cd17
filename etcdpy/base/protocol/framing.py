"""gRPC's messages in the body of a stream: a byte that says "compressed", four bytes of length, and the message.

The error texts are those of grpc-go.
"""

from __future__ import annotations

import struct
import zlib
from typing import Final

from etcdpy.base.protocol.status import INTERNAL, RESOURCE_EXHAUSTED, StatusError

PREFIX_BYTES: Final = 5
MAX_SENT_BYTES: Final = (1 << 31) - 1

_pack_prefix: Final = struct.Struct(">xI").pack
_GZIP: Final = 16 + zlib.MAX_WBITS
_MAX_COMPRESSION: Final = 1032
_SMALL_BYTES: Final = 4 << 10


class Traffic:
    """The bytes of all messages, with their prefixes."""

    def __init__(self) -> None:
        self.received_bytes = 0
        self.sent_bytes = 0


TRAFFIC: Final = Traffic()
"""Of this process."""


def prefix(size: int) -> bytes:
    """What comes before a message of this size. Raises StatusError."""
    if size > MAX_SENT_BYTES:
        text = f"grpc: trying to send message larger than max ({size} vs. {MAX_SENT_BYTES})"
        raise StatusError(RESOURCE_EXHAUSTED, text)
    return _pack_prefix(size)


def is_one_message(data: bytes) -> bool:
    """Whether `data` is exactly one small message that is not compressed. Most requests are."""
    size = len(data) - PREFIX_BYTES
    return size >= 0 and data[0] == 0 and data[1] == 0 and data[2] == 0 and data[3] * 256 + data[4] == size


class MessageReader:
    """Finds the messages in the pieces of a body. The pieces of a message are joined once, when it is complete. `size`
    is the number of bytes that `take` has not taken yet, with their prefixes."""

    def __init__(self, max_bytes: int, is_gzip: bool) -> None:
        self.size = 0
        self.needed_bytes = 0  # the memory for the next message, or 0 until its prefix is there
        self._end = 0
        self._is_compressed = False
        self._max_bytes = max_bytes
        self._is_gzip = is_gzip
        self._pieces: list[bytes] = []
        self._start = 0  # in the first piece

    def add(self, data: bytes) -> None:
        """Joins small pieces at once: otherwise, frames of a few bytes would need many times their size in memory."""
        self.size += len(data)
        if self._pieces and len(self._pieces[-1]) + len(data) <= _SMALL_BYTES:
            self._pieces[-1] += data
        elif data:
            self._pieces.append(data)

    def has_message(self) -> bool:
        """Whether the next message is complete. Raises StatusError as soon as its prefix is there."""
        if not self._end and self.size >= PREFIX_BYTES:
            head = self._joined(0, PREFIX_BYTES)
            flag, size = head[0], int.from_bytes(head[1:], "big")
            self._validate(flag, size)
            self._end, self._is_compressed = PREFIX_BYTES + size, flag != 0
            self.needed_bytes = min(size * _MAX_COMPRESSION, self._max_bytes) if flag else size
        return 0 < self._end <= self.size

    def take(self) -> bytes:
        """Call it after `has_message`. Raises StatusError."""
        message = self._joined(PREFIX_BYTES, self._end)
        self._drop(self._end)
        self._end = self.needed_bytes = 0
        return self._decompressed(message) if self._is_compressed else message

    def _joined(self, start: int, end: int) -> bytes:
        start, end = self._start + start, self._start + end
        if end <= len(self._pieces[0]):
            return self._pieces[0][start:end]
        views: list[memoryview] = []
        for piece in self._pieces:
            if end <= 0:
                break
            views.append(memoryview(piece)[max(start, 0) : end])
            start, end = start - len(piece), end - len(piece)
        return b"".join(views)

    def _drop(self, size: int) -> None:
        """Keeps less than half of a piece only as a copy, because callers count `size` as this reader's memory."""
        self.size -= size
        pieces, start, count = self._pieces, self._start + size, 0
        if not self.size:
            self._pieces, self._start = [], 0
            return
        while start >= len(pieces[count]):
            start -= len(pieces[count])
            count += 1
        del pieces[:count]
        if 2 * start > len(pieces[0]):
            pieces[0], start = pieces[0][start:], 0
        self._start = start

    def _validate(self, flag: int, size: int) -> None:
        if size > self._max_bytes:
            text = f"grpc: received message larger than max ({size} vs. {self._max_bytes})"
            raise StatusError(RESOURCE_EXHAUSTED, text)
        if flag > 1:
            raise StatusError(INTERNAL, f"grpc: received unexpected payload format {flag}")
        if flag and not self._is_gzip:
            raise StatusError(INTERNAL, "grpc: compressed flag set with identity or empty encoding")

    def _decompressed(self, compressed: bytes) -> bytes:
        decompressor = zlib.decompressobj(_GZIP)
        try:
            message = decompressor.decompress(compressed, self._max_bytes + 1)
        except zlib.error as error:
            raise StatusError(INTERNAL, f"grpc: failed to decompress the received message: {error}") from None
        if len(message) > self._max_bytes:
            text = f"grpc: received message after decompression larger than max ({len(message)} vs. {self._max_bytes})"
            raise StatusError(RESOURCE_EXHAUSTED, text)
        if not decompressor.eof or decompressor.unused_data:
            raise StatusError(INTERNAL, "grpc: failed to decompress the received message: not one complete gzip member")
        return message
