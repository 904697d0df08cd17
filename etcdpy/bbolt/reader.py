"""Reads the buckets of a bbolt file, one page at a time.

Pages have no checksums, so the reader trusts no number in them. Each page belongs to one parent, and the elements of a
page don't overlap. So whatever a file contains, reading it ends, in a time that is linear in its size.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from typing import IO, Final, NamedTuple

from etcdpy.bbolt.pages import (
    BRANCH,
    BRANCH_ELEMENT,
    BUCKET,
    ELEMENT_BYTES,
    HEADER,
    IS_BUCKET,
    LEAF,
    LEAF_ELEMENT,
    MAGIC,
    META_BYTES,
    PAGE_SIZES,
    DamagedFile,
    Meta,
)

_FIRST_DATA_PAGE: Final = 2


class _Link(NamedTuple):
    """The element number `place` of the page `parent` points to the page `child`."""

    parent: int
    place: int
    child: int


class _Page(NamedTuple):
    """`data` begins with the header, and includes the overflow pages."""

    id: int
    data: bytes


class _Element(NamedTuple):
    page_id: int
    place: int
    flags: int
    key: bytes
    value: bytes


def is_bbolt(file: IO[bytes]) -> bool:
    """Whether one of the two meta pages has the magic number. The file may still be damaged."""
    return any(_read(file, start + HEADER.size, len(MAGIC)) in (MAGIC, MAGIC[::-1]) for start in (0, *PAGE_SIZES[:8]))


class Database:
    """The file must stay open and unchanged. The constructor and all methods raise DamagedFile and OSError.

    `size` is that of the pages in use: the file may be longer. `read_bytes` counts the pages that were read."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self._meta = meta = _newest_meta(file)
        self.size = meta.pages * meta.page_size
        self.read_bytes = 0
        if (found := file.seek(0, os.SEEK_END)) < self.size:
            raise DamagedFile(f"the file is truncated: it has {found} bytes, but its pages need {self.size}")
        self._owners: dict[int, _Link] = {}
        self._buckets: dict[bytes, _Element] = {}
        for element in map(_Element._make, self._elements(self._follow(_Link(0, 0, meta.root)))):
            if not element.flags & IS_BUCKET or len(element.value) < BUCKET.size:
                raise DamagedFile(f"element {element.place} of page {element.page_id} is not a bucket")
            self._buckets[element.key] = element

    @property
    def buckets(self) -> list[bytes]:
        """The names of the buckets, in their order."""
        return list(self._buckets)

    def items(self, name: bytes) -> Iterator[tuple[bytes, bytes]]:
        """The keys and values of a bucket, in the order of the keys. A missing bucket is empty. Buckets inside the
        bucket are left out."""
        if name in self._buckets:
            for _, _, flags, key, value in self._elements(self._root_of(name)):
                if not flags & IS_BUCKET:
                    yield key, value

    def last_key(self, name: bytes) -> bytes | None:
        """The largest key of an existing bucket. Reads only the pages above it."""
        page = self._root_of(name)
        while HEADER.unpack_from(page.data)[1] == BRANCH:
            page = self._follow(_children(page)[-1])
        return max((key for _, _, _, key, _ in self._elements(page)), default=None)

    def _root_of(self, name: bytes) -> _Page:
        bucket = self._buckets[name]
        if root_id := BUCKET.unpack_from(bucket.value)[0]:
            return self._follow(_Link(bucket.page_id, bucket.place, root_id))
        return _inline(_Page(bucket.page_id, bucket.value[BUCKET.size :]))

    def _elements(self, root: _Page) -> Iterator[tuple[int, int, int, bytes, bytes]]:
        """The fields of `_Element` for all leaves of a tree. Plain tuples are faster."""
        previous = b""
        for page in self._leaves(root):
            page_id, data = page
            table = _table(page)
            end = HEADER.size + len(table)
            for place, (flags, distance, key_bytes, value_bytes) in enumerate(LEAF_ELEMENT.iter_unpack(table)):
                start = HEADER.size + place * ELEMENT_BYTES + distance
                if start < end:
                    raise DamagedFile(f"element {place} of page {page_id} overlaps another one")
                end = start + key_bytes + value_bytes
                if end > len(data):
                    raise DamagedFile(f"element {place} of page {page_id} ends beyond its page")
                key = data[start : start + key_bytes]
                if key <= previous:
                    raise DamagedFile(f"the key of element {place} of page {page_id} is out of order")
                previous = key
                yield page_id, place, flags, key, data[start + key_bytes : end]

    def _leaves(self, page: _Page) -> Iterator[_Page]:
        """From left to right. There is no recursion, because a damaged tree can be very deep."""
        waiting: list[_Link] = []
        while True:
            kind = HEADER.unpack_from(page.data)[1]
            if kind == LEAF:
                yield page
            elif kind == BRANCH:
                waiting += reversed(_children(page))
            else:
                raise DamagedFile(f"page {page.id} is neither a branch nor a leaf: its flags are {kind:#x}")
            if not waiting:
                return
            page = self._follow(waiting.pop())

    def _follow(self, link: _Link) -> _Page:
        page_id, page_size, pages = link.child, self._meta.page_size, self._meta.pages
        if not _FIRST_DATA_PAGE <= page_id < pages:
            raise DamagedFile(f"page {link.parent} points to page {page_id}, but the data pages are 2 to {pages - 1}")
        self._claim(page_id, link)
        data = self._pages(page_id, 1)
        stated_id, _, _, overflow = HEADER.unpack_from(data)
        if stated_id != page_id:
            raise DamagedFile(f"page {page_id} has the header of page {stated_id}")
        if page_id + overflow >= pages:
            raise DamagedFile(f"page {page_id} has {overflow} overflow pages, which go beyond the file's end")
        if overflow:
            for following in range(page_id + 1, page_id + 1 + overflow):
                self._claim(following, link)
            data += self._pages(page_id + 1, overflow)
        self.read_bytes += (1 + overflow) * page_size
        return _Page(page_id, data)

    def _claim(self, page_id: int, link: _Link) -> None:
        if self._owners.setdefault(page_id, link) == link:
            return
        if link.parent == page_id:
            raise DamagedFile(f"page {page_id} points to itself")
        raise DamagedFile(f"page {link.parent} points to page {page_id}, which is already in use")

    def _pages(self, first: int, count: int) -> bytes:
        data = _read(self._file, first * self._meta.page_size, count * self._meta.page_size)
        if len(data) < count * self._meta.page_size:
            raise DamagedFile(f"the file was truncated at page {first} while it was read")
        return data


def _newest_meta(file: IO[bytes]) -> Meta:
    """bbolt writes the two meta pages in turn. So after a crash, one of them may be incomplete."""
    try:
        first = Meta.unpack(_read(file, 0, META_BYTES))
    except DamagedFile:
        for page_size in PAGE_SIZES:
            if second := _second_meta(file, page_size):
                return second
        raise
    second = _second_meta(file, first.page_size)
    return second if second and second.transaction > first.transaction else first


def _second_meta(file: IO[bytes], page_size: int) -> Meta | None:
    with suppress(DamagedFile):
        meta = Meta.unpack(_read(file, page_size, META_BYTES))
        if meta.page_size == page_size:
            return meta
    return None


def _inline(page: _Page) -> _Page:
    """A small bucket has its only leaf inside its parent's page."""
    if len(page.data) < HEADER.size or HEADER.unpack_from(page.data)[1] != LEAF:
        raise DamagedFile(f"an inline bucket of page {page.id} is not a leaf")
    return page


def _children(branch: _Page) -> list[_Link]:
    elements = BRANCH_ELEMENT.iter_unpack(_table(branch))
    links = [_Link(branch.id, place, child) for place, (_, _, child) in enumerate(elements)]
    if not links:
        raise DamagedFile(f"branch page {branch.id} has no children")
    return links


def _table(page: _Page) -> bytes:
    """The elements of a page, without their keys and values."""
    count = HEADER.unpack_from(page.data)[2]
    end = HEADER.size + count * ELEMENT_BYTES
    if end > len(page.data):
        raise DamagedFile(f"page {page.id} has a count of {count} elements, which goes beyond its end")
    return page.data[HEADER.size : end]


def _read(file: IO[bytes], offset: int, size: int) -> bytes:
    file.seek(offset)
    return file.read(size)
