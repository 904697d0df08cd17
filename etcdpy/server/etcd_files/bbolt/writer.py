"""Produces a bbolt file from its first byte to its last, so it can go into a pipe or a socket.

The meta pages come first, but name the root page and the number of pages. So there are two passes. The first needs only
the lengths of the keys and values, and plans how many elements each page gets. The second fills the pages. The plan has
a few bytes for each page, and nothing else stays in memory.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from typing import Final, TypeAlias

from etcdpy.server.etcd_files.bbolt.pages import (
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
Buckets: TypeAlias = Mapping[bytes, Callable[[], Iterable[Item | None]]]
Lengths: TypeAlias = Mapping[bytes, Callable[[], Iterable[tuple[int, int] | None]]]

PAGE_SIZE: Final = 4096
PIECE_BYTES: Final = 64 << 10
_ITEMS_AT_ONCE: Final = 250
_FREELIST_ID: Final = 2
_HEADER_BYTES: Final = HEADER.size
_FEWEST_ELEMENTS: Final = 2
"""bbolt panics when it deletes below a branch with one child."""
_UNUSED_PART: Final = 8
"""A page gets more elements, and overflow pages for them, until at most an eighth of it is unused."""
_NO_MORE: Final[Item] = (b"", b"")
_CHANGED: Final = "the buckets changed while they were written"

_pack_leaf_element: Final[Callable[..., bytes]] = LEAF_ELEMENT.pack


def encoded(buckets: Buckets, page_size: int = PAGE_SIZE, lengths: Lengths | None = None) -> Iterator[bytes]:
    """Yields the file in pieces of at most PIECE_BYTES, which take little time. Empty ones let the caller pause.

    Each bucket has a name, and a function that is called once for each pass. It returns the same items each time,
    sorted by key. No name and no key is empty. None instead of an item causes an empty piece. For the first pass,
    `lengths` may have a faster function, which returns only the lengths of each key and value."""
    names = sorted(buckets)
    plans: list[list[_Level]] = []
    for name in names:
        measured = lengths[name]() if lengths and name in lengths else _lengths_of(buckets[name]())
        plans.append((yield from _plan(measured, page_size)))
    plans.append((yield from _plan([(len(name), BUCKET.size) for name in names], page_size)))
    pages = _FREELIST_ID + 1 + sum([level.pages for plan in plans for level in plan])
    meta = Meta(page_size, pages - plans[-1][-1].pages, _FREELIST_ID, pages, transaction=0)
    output = _Output(meta)
    roots: list[Item] = []
    for place, name in enumerate(names):
        root = yield from _tree(output, plans[place], buckets[name](), 0)
        roots.append((name, BUCKET.pack(root, 0)))
    yield from _tree(output, plans[-1], roots, IS_BUCKET)
    if output.next_id != pages:
        raise ValueError(_CHANGED)
    yield from output.take(1)


# The first pass


class _Level:
    """The plan for the leaves of a tree, or for one level of its branches. There is always one page.

    For each page, `counts` has the number of elements, and `key_lengths` the length of the first key. `pages` includes
    the overflow pages."""

    def __init__(self, page_size: int) -> None:
        self.counts = array("H")
        self.key_lengths = array("L")
        self.pages = 0
        self._page_size = page_size
        self._count = 0
        self._size = _HEADER_BYTES
        self._size_before = 0

    def add(self, key_length: int, value_length: int) -> None:
        needed, unused = ELEMENT_BYTES + key_length + value_length, -self._size % self._page_size
        if needed > unused and self._count >= _FEWEST_ELEMENTS and unused * _UNUSED_PART <= self._size + unused:
            self._end_page()
        if not self._count:
            self.key_lengths.append(key_length)
        self._count += 1
        self._size += needed

    def finish(self) -> None:
        """If the last page has too few elements, the one before takes them."""
        if self.counts and self._count < _FEWEST_ELEMENTS:
            self.key_lengths.pop()
            self._count += self.counts.pop()
            self._size += self._size_before - _HEADER_BYTES
            self.pages -= _pages_for(self._size_before, self._page_size)
        self._end_page()

    def _end_page(self) -> None:
        self.counts.append(self._count)
        self.pages += _pages_for(self._size, self._page_size)
        self._size_before, self._size, self._count = self._size, _HEADER_BYTES, 0


def _plan(lengths: Iterable[tuple[int, int] | None], page_size: int) -> Generator[bytes, None, list[_Level]]:
    """Returns the levels of a tree, from the leaves to the root."""
    levels: list[_Level] = []
    while True:
        level, added = _Level(page_size), 0
        for pair in lengths:
            if pair is not None:
                level.add(pair[0], pair[1])
                added += 1
            if pair is None or added == _ITEMS_AT_ONCE:
                added = 0
                yield b""
        level.finish()
        levels.append(level)
        if len(level.counts) == 1:
            return levels
        lengths = _branch_lengths(level)


def _branch_lengths(children: _Level) -> Iterator[tuple[int, int]]:
    for length in children.key_lengths:
        yield length, 0


def _lengths_of(items: Iterable[Item | None]) -> Iterator[tuple[int, int] | None]:
    made = 0
    for item in items:
        if item is not None:
            made += len(item[1])
            yield len(item[0]), len(item[1])
        if item is None or made >= PIECE_BYTES:
            made = 0
            yield None


def _pages_for(size: int, page_size: int) -> int:
    return (size + page_size - 1) // page_size


# The second pass


class _Output:
    """Gives the pages their ids, and collects their parts. It has `size` bytes that are not taken yet."""

    def __init__(self, meta: Meta) -> None:
        self._page_size = meta.page_size
        freelist = HEADER.pack(_FREELIST_ID, FREELIST, 0, 0).ljust(meta.page_size, b"\0")
        self._parts = [meta.pack(0), meta._replace(transaction=1).pack(1), freelist]
        self.next_id = len(self._parts)
        self.size = self.next_id * meta.page_size

    def leaf(self, items: list[Item], flags: int) -> int:
        elements: list[bytes] = []
        content: list[bytes] = []
        distance = len(items) * ELEMENT_BYTES
        for key, value in items:
            elements.append(_pack_leaf_element(flags, distance, len(key), len(value)))
            content.append(key)
            content.append(value)
            distance += len(key) + len(value) - ELEMENT_BYTES
        return self._page(LEAF, elements, content, distance)

    def branch(self, children: list[tuple[bytes, int]]) -> int:
        elements: list[bytes] = []
        distance = len(children) * ELEMENT_BYTES
        for key, child in children:
            elements.append(BRANCH_ELEMENT.pack(distance, len(key), child))
            distance += len(key) - ELEMENT_BYTES
        return self._page(BRANCH, elements, [key for key, _ in children], distance)

    def _page(self, kind: int, elements: list[bytes], content: list[bytes], content_bytes: int) -> int:
        """Returns its id."""
        page_id, size = self.next_id, _HEADER_BYTES + len(elements) * ELEMENT_BYTES + content_bytes
        pages = _pages_for(size, self._page_size)
        self._parts.append(HEADER.pack(page_id, kind, len(elements), pages - 1))
        self._parts += elements
        self._parts += content
        self._parts.append(bytes(pages * self._page_size - size))
        self.next_id += pages
        self.size += pages * self._page_size
        return page_id

    def take(self, at_least: int) -> Iterator[bytes]:
        """Yields pieces, while there are so many bytes."""
        data, start = b"".join(self._parts), 0
        while len(data) - start >= at_least:
            yield data[start : start + PIECE_BYTES]
            start += PIECE_BYTES
        rest = data[start:]
        self._parts, self.size = [rest], len(rest)


def _tree(output: _Output, plan: list[_Level], items: Iterable[Item | None], flags: int) -> Generator[bytes, None, int]:
    """Returns the id of the root page. A branch directly follows its last child."""
    source, branches = iter(items), _Branches(output, plan[1:])
    page_id = taken = 0
    for count in plan[0].counts:
        leaf: list[Item] = []
        missing: int = count
        while missing:
            item = next(source, _NO_MORE)
            if item is None:
                yield b""
            elif not item[0]:
                raise ValueError(_CHANGED)
            else:
                leaf.append(item)
                missing -= 1
        page_id = branches.add(leaf[0][0] if leaf else b"", output.leaf(leaf, flags))
        taken += len(leaf)
        if output.size >= PIECE_BYTES:
            taken = 0
            yield from output.take(PIECE_BYTES)
        elif taken >= _ITEMS_AT_ONCE:
            taken = 0
            yield b""
    for item in source:
        if item is not None:
            raise ValueError(_CHANGED)
        yield b""
    return page_id


class _Branches:
    """The unfinished page of each level of branches."""

    def __init__(self, output: _Output, levels: list[_Level]) -> None:
        self._output = output
        self._levels = levels
        self._finished = [0 for _ in levels]
        self._children: list[list[tuple[bytes, int]]] = [[] for _ in levels]

    def add(self, first_key: bytes, page_id: int) -> int:
        """Takes a leaf, and writes the branches that it completes. Returns the id of the last page."""
        for height, children in enumerate(self._children):
            children.append((first_key, page_id))
            if len(children) < self._levels[height].counts[self._finished[height]]:
                break
            first_key, page_id = children[0][0], self._output.branch(children)
            self._finished[height] += 1
            children.clear()
        return page_id
