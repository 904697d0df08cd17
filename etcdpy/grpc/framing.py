"""gRPC's messages in the body of a stream: a byte that says "compressed", four bytes of length, and the message.

The error texts are those of grpc-go.
"""

from __future__ import annotations

import struct
import zlib
from typing import Final

from etcdpy.grpc.status import INTERNAL, RESOURCE_EXHAUSTED, StatusError

PREFIX_BYTES: Final = 5
MAX_SENT_BYTES: Final = (1 << 31) - 1

_pack_prefix: Final = struct.Struct(">xI").pack
_GZIP: Final = 16 + zlib.MAX_WBITS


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
    """Finds the messages in the pieces of a body."""

    def __init__(self, max_bytes: int, is_gzip: bool) -> None:
        self.expected = 0  # the size of the incomplete message with its prefix, or 0 if that is not known yet
        self._max_bytes = max_bytes
        self._is_gzip = is_gzip
        self._buffer = bytearray()

    @property
    def size(self) -> int:
        return len(self._buffer)

    def add(self, data: bytes) -> None:
        self._buffer += data

    def take(self) -> bytes | None:
        """The next message, if it is complete. Raises StatusError as soon as its prefix is there."""
        buffer = self._buffer
        if len(buffer) < PREFIX_BYTES:
            return None
        flag, size = buffer[0], int.from_bytes(buffer[1:PREFIX_BYTES], "big")
        self._validate(flag, size)
        end = PREFIX_BYTES + size
        if len(buffer) < end:
            self.expected = end
            return None
        self.expected = 0
        message = bytes(buffer[PREFIX_BYTES:end])
        del buffer[:end]
        return self._decompressed(message) if flag else message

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
