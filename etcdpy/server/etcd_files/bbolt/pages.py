"""The layout of bbolt's pages, for the reader and the writer. DESIGN.md describes it."""

from __future__ import annotations

import struct
from typing import Final, NamedTuple

HEADER: Final = struct.Struct("<QHHI")
"""The page's id, its kind, the number of its elements, and the number of overflow pages that follow it."""

BRANCH_ELEMENT: Final = struct.Struct("<IIQ")
"""The distance from this element to its key, the key's length, and the id of the child page."""

LEAF_ELEMENT: Final = struct.Struct("<IIII")
"""Flags, the distance from this element to its key, the key's length, and the value's length."""

ELEMENT_BYTES: Final = 16
BUCKET: Final = struct.Struct("<QQ")
"""The value of a bucket's element: the id of its root page, and a counter for applications."""

BRANCH: Final = 0x01
LEAF: Final = 0x02
META: Final = 0x04
FREELIST: Final = 0x10
IS_BUCKET: Final = 0x01

MAGIC: Final = struct.pack("<I", 0xED0CDAED)
VERSION: Final = 2
PAGE_SIZES: Final = tuple(1 << power for power in range(9, 25))

_META: Final = struct.Struct("<4sIIIQQQQQ")
_CHECKSUM: Final = struct.Struct("<Q")
META_BYTES: Final = HEADER.size + _META.size + _CHECKSUM.size


class DamagedFile(ValueError):
    """The file is incomplete or damaged. The text names the cause."""


class Meta(NamedTuple):
    """The content of a meta page. `root` and `freelist` are page ids. `pages` is the number of pages in use."""

    page_size: int
    root: int
    freelist: int
    pages: int
    transaction: int

    def pack(self, page_id: int) -> bytes:
        """The whole page."""
        fields = _META.pack(
            MAGIC, VERSION, self.page_size, 0, self.root, 0, self.freelist, self.pages, self.transaction
        )
        page = HEADER.pack(page_id, META, 0, 0) + fields + _CHECKSUM.pack(_fnv1a(fields))
        return page.ljust(self.page_size, b"\0")

    @classmethod
    def unpack(cls, page: bytes) -> Meta:
        """Needs the first META_BYTES of the page. Raises DamagedFile."""
        if len(page) < META_BYTES:
            raise DamagedFile("the file is truncated in a meta page")
        fields = page[HEADER.size : HEADER.size + _META.size]
        magic, version, page_size, _, root, _, freelist, pages, transaction = _META.unpack(fields)
        if magic == MAGIC[::-1]:
            raise DamagedFile("the file is from a big-endian machine, which is not supported")
        if magic != MAGIC:
            raise DamagedFile("the meta page lacks bbolt's magic number")
        if version != VERSION:
            raise DamagedFile(f"the meta page has format version {version}, but only {VERSION} is supported")
        if _CHECKSUM.unpack_from(page, HEADER.size + _META.size)[0] != _fnv1a(fields):
            raise DamagedFile("the meta page has a wrong checksum")
        if page_size not in PAGE_SIZES:
            raise DamagedFile(f"the meta page has the invalid page size {page_size}")
        return cls(page_size, root, freelist, pages, transaction)


def file_size(beginning: bytes) -> int:
    """The size of a file of `writer`, from its first META_BYTES. Raises DamagedFile."""
    meta = Meta.unpack(beginning)
    return meta.pages * meta.page_size


def _fnv1a(data: bytes) -> int:
    """FNV-1a with 64 bits."""
    value = 0xCBF29CE484222325
    for byte in data:
        value = (value ^ byte) * 0x100000001B3 % (1 << 64)
    return value
