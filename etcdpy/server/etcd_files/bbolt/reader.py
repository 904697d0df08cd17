"""Reads the buckets of a bbolt file, one page at a time.

Pages have no checksums, so the reader trusts no number in them. Each page belongs to one parent, and the elements of a
page don't overlap. So whatever a file contains, reading it ends, in a time that is linear in its size.
"""

from __future__ import annotations

import os
from array import array
from collections.abc import Iterator
from contextlib import suppress
from itertools import chain
from typing import IO, Any, Final, NamedTuple

from etcdpy.server.etcd_files.bbolt.pages import (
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
_HEADER_BYTES: Final = HEADER.size
_MOST_ELEMENTS: Final = 1 << 16
_unpack_leaf_element: Final[Any] = LEAF_ELEMENT.unpack_from


class _Link(NamedTuple):
    """The element number `place` of the page `parent` points to the page `child`."""

    parent: int
    place: int
    child: int


class _Page(NamedTuple):
    """`data` begins with the header, and includes the overflow pages."""

    id: int
    data: bytes


class _Bucket(NamedTuple):
    """The element number `place` of the page `page_id`."""

    page_id: int
    place: int
    value: bytes


class _Leaf:
    """The checked elements of a page. `buckets` has the places of those that are buckets. All keys must be above
    `previous`."""

    def __init__(self, page: _Page, previous: bytes) -> None:
        page_id, data = page
        self.id = page_id
        self.items: list[tuple[bytes, bytes]] = []
        self.buckets: set[int] = set()
        end = _table_end(page)
        for place in range((end - _HEADER_BYTES) // ELEMENT_BYTES):
            element = _HEADER_BYTES + place * ELEMENT_BYTES
            fields: tuple[int, int, int, int] = _unpack_leaf_element(data, element)
            flags, distance, key_bytes, value_bytes = fields
            start = element + distance
            if start < end:
                raise DamagedFile(f"element {place} of page {page_id} overlaps another one")
            end = start + key_bytes + value_bytes
            if end > len(data):
                raise DamagedFile(f"element {place} of page {page_id} ends beyond its page")
            key = data[start : start + key_bytes]
            if key <= previous:
                raise DamagedFile(f"the key of element {place} of page {page_id} is out of order")
            previous = key
            if flags & IS_BUCKET:
                self.buckets.add(place)
            self.items.append((key, data[start + key_bytes : end]))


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
        self._owners = array("Q", [0]) * meta.pages  # for each page, a number for the link to it
        self._buckets: dict[bytes, _Bucket] = {}
        for leaf in self._leaves(self._follow(_Link(0, 0, meta.root))):
            for place, (name, value) in enumerate(leaf.items):
                if place not in leaf.buckets or len(value) < BUCKET.size:
                    raise DamagedFile(f"element {place} of page {leaf.id} is not a bucket")
                self._buckets[name] = _Bucket(leaf.id, place, value)

    @property
    def buckets(self) -> list[bytes]:
        """The names of the buckets, in their order."""
        return list(self._buckets)

    def items(self, name: bytes) -> Iterator[tuple[bytes, bytes]]:
        """The keys and values of a bucket, in the order of the keys. A missing bucket is empty. Buckets inside the
        bucket are left out."""
        return chain.from_iterable(self.batches(name))

    def batches(self, name: bytes) -> Iterator[list[tuple[bytes, bytes]]]:
        """Like `items`, with a list for each leaf."""
        if name in self._buckets:
            for leaf in self._leaves(self._root_of(name)):
                if leaf.buckets:
                    yield [item for place, item in enumerate(leaf.items) if place not in leaf.buckets]
                else:
                    yield leaf.items

    def last_key(self, name: bytes) -> bytes | None:
        """The largest key of an existing bucket. Reads only the pages above it."""
        page = self._root_of(name)
        while HEADER.unpack_from(page.data)[1] == BRANCH:
            page = self._follow(_children(page)[-1])
        return max([key for leaf in self._leaves(page) for key, _ in leaf.items], default=None)

    def _root_of(self, name: bytes) -> _Page:
        bucket = self._buckets[name]
        if root_id := BUCKET.unpack_from(bucket.value)[0]:
            return self._follow(_Link(bucket.page_id, bucket.place, root_id))
        return _inline(_Page(bucket.page_id, bucket.value[BUCKET.size :]))

    def _leaves(self, page: _Page) -> Iterator[_Leaf]:
        """From left to right. There is no recursion, because a damaged tree can be very deep."""
        waiting: list[_Link] = []
        previous = b""
        while True:
            kind = HEADER.unpack_from(page.data)[1]
            if kind == LEAF:
                leaf = _Leaf(page, previous)
                if leaf.items:
                    previous = leaf.items[-1][0]
                yield leaf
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
            data = self._pages(page_id, 1 + overflow)
        self.read_bytes += (1 + overflow) * page_size
        return _Page(page_id, data)

    def _claim(self, page_id: int, link: _Link) -> None:
        owner: int = self._owners[page_id]
        number = 1 + link.parent * _MOST_ELEMENTS + link.place
        if owner in (0, number):
            self._owners[page_id] = number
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
    elements = BRANCH_ELEMENT.iter_unpack(branch.data[_HEADER_BYTES : _table_end(branch)])
    links = [_Link(branch.id, place, child) for place, (_, _, child) in enumerate(elements)]
    if not links:
        raise DamagedFile(f"branch page {branch.id} has no children")
    return links


def _table_end(page: _Page) -> int:
    """Where the elements of a page end, and their keys and values begin."""
    count: int = HEADER.unpack_from(page.data)[2]
    end = _HEADER_BYTES + count * ELEMENT_BYTES
    if end > len(page.data):
        raise DamagedFile(f"page {page.id} has a count of {count} elements, which goes beyond its end")
    return end


def _read(file: IO[bytes], offset: int, size: int) -> bytes:
    file.seek(offset)
    return file.read(size)
