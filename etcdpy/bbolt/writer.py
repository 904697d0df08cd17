"""Produces a bbolt file from its first byte to its last, so it can go into a pipe or a socket.

The meta pages come first, but name the root page and the number of pages. So the writer lays out all pages twice: once
to count them, and once to yield them. It keeps only the first key of each leaf in memory.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from typing import Final, TypeAlias

from etcdpy.bbolt.pages import (
    BRANCH,
    BRANCH_ELEMENT,
    BUCKET,
    ELEMENT_BYTES,
    FREELIST,
    HEADER,
    IS_BUCKET,
    LEAF,
    LEAF_ELEMENT,
    Meta,
)

Item: TypeAlias = tuple[bytes, bytes]
Buckets: TypeAlias = Mapping[bytes, Callable[[], Iterable[Item]]]

PAGE_SIZE: Final = 4096
PIECE_BYTES: Final = 64 << 10
_FREELIST_ID: Final = 2
_FEWEST_ELEMENTS: Final = 2
"""bbolt panics when it deletes below a branch with one child."""


def encoded(buckets: Buckets, page_size: int = PAGE_SIZE) -> Iterator[bytes]:
    """Yields the file in pieces. While it counts the pages, it yields empty pieces, so that the caller can pause.

    Each bucket has a name, and a function that is called twice. It returns the same items each time, sorted by key. No
    name and no key is empty."""
    counted = _Layout(page_size, is_counting=True)
    for _ in _pieces(counted.pages(buckets)):
        yield b""
    meta = Meta(page_size, counted.root, _FREELIST_ID, counted.next_id, transaction=0)
    freelist = HEADER.pack(_FREELIST_ID, FREELIST, 0, 0).ljust(page_size, b"\0")
    yield meta.pack(0) + meta._replace(transaction=1).pack(1) + freelist
    written = _Layout(page_size, is_counting=False)
    yield from _pieces(written.pages(buckets))
    if (written.root, written.next_id) != (counted.root, counted.next_id):
        raise ValueError("the buckets changed while they were written")


def _pieces(pages: Iterable[bytes]) -> Iterator[bytes]:
    piece = bytearray()
    for page in pages:
        piece += page
        if len(piece) >= PIECE_BYTES:
            yield bytes(piece)
            piece.clear()
    yield bytes(piece)


class _Layout:
    """Builds each tree from the bottom up. The tree with the names of the buckets comes last. While `is_counting`, the
    pages have their size but no content."""

    def __init__(self, page_size: int, *, is_counting: bool) -> None:
        self._page_size = page_size
        self._is_counting = is_counting
        self.next_id = _FREELIST_ID + 1
        self.root = 0

    def pages(self, buckets: Buckets) -> Iterator[bytes]:
        roots = []
        for name in sorted(buckets):
            root = yield from self._tree(buckets[name](), 0)
            roots.append((name, BUCKET.pack(root, 0)))
        self.root = yield from self._tree(roots, IS_BUCKET)

    def _tree(self, items: Iterable[Item], flags: int) -> Generator[bytes, None, int]:
        """Returns the id of the root page."""
        level: list[Item] = []  # the first key of each page
        ids: list[int] = []
        for group in self._groups(items):
            level.append((group[0][0] if group else b"", b""))
            ids.append(self.next_id)
            yield self._page(LEAF, group, _leaf_elements(group, flags))
        while len(ids) > 1:
            keys, children = level, iter(ids)
            level, ids = [], []
            for group in self._groups(keys):
                level.append(group[0])
                ids.append(self.next_id)
                yield self._page(BRANCH, group, _branch_elements(group, [next(children) for _ in group]))
        return ids[0]

    def _groups(self, items: Iterable[Item]) -> Iterator[list[Item]]:
        """The items of each page. There is always one page."""
        full: list[Item] = []  # waits, because it takes a last group that is too small
        group: list[Item] = []
        size, page_size = HEADER.size, self._page_size
        for item in items:
            needed = ELEMENT_BYTES + len(item[0]) + len(item[1])
            if needed > -size % page_size and len(group) >= _FEWEST_ELEMENTS:
                if full:
                    yield full
                full, group, size = group, [], HEADER.size
            group.append(item)
            size += needed
        if full and len(group) >= _FEWEST_ELEMENTS:
            yield full
            yield group
        else:
            yield full + group

    def _page(self, kind: int, items: list[Item], elements: Iterator[bytes]) -> bytes:
        content = b"".join([key + value for key, value in items])
        count = -(-(HEADER.size + len(items) * ELEMENT_BYTES + len(content)) // self._page_size)
        header = HEADER.pack(self.next_id, kind, len(items), count - 1)
        self.next_id += count
        page = b"" if self._is_counting else b"".join([header, *elements, content])
        return page.ljust(count * self._page_size, b"\0")


def _leaf_elements(items: list[Item], flags: int) -> Iterator[bytes]:
    distance = len(items) * ELEMENT_BYTES
    for key, value in items:
        yield LEAF_ELEMENT.pack(flags, distance, len(key), len(value))
        distance += len(key) + len(value) - ELEMENT_BYTES


def _branch_elements(items: list[Item], children: list[int]) -> Iterator[bytes]:
    distance = len(items) * ELEMENT_BYTES
    for (key, _), child in zip(items, children, strict=True):
        yield BRANCH_ELEMENT.pack(distance, len(key), child)
        distance += len(key) - ELEMENT_BYTES
