"""What the writer writes, the reader reads. Damage gets an error that names it."""

import io
import struct
from functools import partial
from random import Random

import pytest

from etcdpy.server.etcd_files.bbolt import pages
from etcdpy.server.etcd_files.bbolt.pages import BRANCH, BUCKET, HEADER, LEAF, LEAF_ELEMENT, DamagedFile, Meta
from etcdpy.server.etcd_files.bbolt.reader import Database, is_bbolt
from etcdpy.server.etcd_files.bbolt.writer import PIECE_BYTES, encoded

PAGE = 512
ITEMS = [(b"key %03d" % number, b"v" * 100) for number in range(20)]


def written(buckets, page_size=PAGE):
    return bytearray(b"".join(encoded({name: partial(iter, items) for name, items in buckets.items()}, page_size)))


def read(data):
    database = Database(io.BytesIO(data))
    return {name: list(database.items(name)) for name in database.buckets}


def headers(data):
    """The id, kind and count of each page."""
    page_id = 3
    while page_id * PAGE < len(data):
        _, kind, count, overflow = HEADER.unpack_from(data, page_id * PAGE)
        yield page_id, kind, count
        page_id += 1 + overflow


@pytest.mark.parametrize("seed", range(40))
def test_any_buckets_are_read_as_they_were_written(seed):
    dice = Random(seed)
    buckets = {}
    for _ in range(dice.randint(0, 5)):
        longest_key, longest_value = dice.choice((3, 30, 900)), dice.choice((0, 100, 3000))
        keys = {dice.randbytes(dice.randint(1, longest_key)) for _ in range(dice.choice((0, 1, 2, 3, 40, 400)))}
        items = [(key, dice.randbytes(dice.randint(0, longest_value))) for key in sorted(keys)]
        buckets[dice.randbytes(dice.randint(1, 300))] = items
    data = written(buckets)
    assert read(data) == buckets
    assert pages.file_size(data[: pages.META_BYTES]) == len(data)
    assert all(count >= 2 for _, kind, count in headers(data) if kind == BRANCH), "bbolt panics otherwise"
    database = Database(io.BytesIO(data))
    assert [database.last_key(name) for name in buckets] == [one[-1][0] if one else None for one in buckets.values()]


def test_the_writer_reads_no_further_than_the_piece_that_it_yields():
    taken = []

    def items():
        taken.clear()
        for number in range(5000):
            taken.append(number)
            yield b"%05d" % number, bytes(100)

    pieces = filter(None, encoded({b"b": items}))
    next(pieces), next(pieces)
    assert len(taken) < 1000


@pytest.mark.parametrize("value_bytes", [0, 6000, 300_000])
def test_each_step_of_both_passes_is_small(value_bytes):
    taken = []

    def items():
        for number in range(min(5000, 3_000_000 // (value_bytes + 1))):
            taken.append(value_bytes + 100)
            yield b"%05d" % number, bytes(value_bytes)

    for piece in encoded({b"b": items}):
        assert len(piece) <= PIECE_BYTES
        assert len(taken) <= 3 or sum(taken) < 2 * PIECE_BYTES
        taken.clear()


@pytest.mark.parametrize("value_bytes", [1400, 2100, 6200])
def test_large_values_leave_little_of_the_file_unused(value_bytes):
    items = [(b"%04d" % number, bytes(value_bytes)) for number in range(500)]
    assert len(written({b"b": items}, 4096)) < 1.2 * 500 * value_bytes


@pytest.mark.parametrize("passes", [[(1, 99), (100, 99)], [(100, 99), (99, 99)], [(9, 99), (9, 999)]])
def test_buckets_that_change_between_the_passes_fail_the_file(passes):
    contents = ([(b"%03d" % number, bytes(size)) for number in range(count)] for count, size in passes)
    with pytest.raises(ValueError, match="changed"):
        list(encoded({b"b": partial(next, contents)}))


def test_an_inline_bucket_is_read():
    leaf = HEADER.pack(0, LEAF, 1, 0) + LEAF_ELEMENT.pack(0, 16, 1, 2) + b"kvv"
    value = BUCKET.pack(0, 0) + leaf
    root = HEADER.pack(2, LEAF, 1, 0) + LEAF_ELEMENT.pack(pages.IS_BUCKET, 16, 1, len(value)) + b"b" + value
    meta = Meta(PAGE, root=2, freelist=2**64 - 1, pages=3, transaction=1)
    assert read(meta.pack(0) + meta.pack(1) + root.ljust(PAGE, b"\0")) == {b"b": [(b"k", b"vv")]}


@pytest.mark.parametrize("newer", [0, 1])
def test_the_newer_meta_page_counts_unless_it_is_torn(newer):
    data = written({b"b": ITEMS})
    old = Meta.unpack(data)
    data += HEADER.pack(old.pages, LEAF, 0, 0).ljust(PAGE, b"\0")
    emptied = old._replace(root=old.pages, pages=old.pages + 1, transaction=9)
    data[newer * PAGE : (newer + 1) * PAGE] = emptied.pack(newer)
    assert read(data) == {}
    data[newer * PAGE : newer * PAGE + 40] = bytes(40)
    assert is_bbolt(io.BytesIO(data))
    assert read(data) == {b"b": ITEMS}


def change(kind, offset, form, value):
    """Changes a number in the first page of this kind. `value` may be a function of the page's id."""

    def damage(data):
        page_id = next(page_id for page_id, found, _ in headers(data) if found == kind)
        struct.pack_into(form, data, page_id * PAGE + offset, value(page_id) if callable(value) else value)

    return damage


def change_metas(offset, content):
    def damage(data):
        for start in (offset, PAGE + offset):
            data[start : start + len(content)] = content

    return damage


@pytest.mark.parametrize(
    ("damage", "cause"),
    [
        (change(BRANCH, 24, "<Q", lambda own: own), r"page \d+ points to itself"),
        (change(BRANCH, 40, "<Q", 3), "points to page 3, which is already in use"),
        (change(BRANCH, 24, "<Q", 2**63), f"points to page {2**63}, but the data pages are 2 to"),
        (change(BRANCH, 24, "<Q", 1), "points to page 1, but"),
        (change(BRANCH, 24, "<Q", 2), "page 2 is neither a branch nor a leaf"),
        (change(BRANCH, 10, "<H", 0), "has no children"),
        (change(BRANCH, 10, "<H", 65535), "count of 65535 elements"),
        (change(LEAF, 10, "<H", 65535), "page 3 has a count of 65535 elements"),
        (change(LEAF, 0, "<Q", 7), "page 3 has the header of page 7"),
        (change(LEAF, 12, "<I", 2**32 - 1), "overflow pages, which go beyond the file's end"),
        (change(LEAF, 12, "<I", 1), "page 4, which is already in use"),
        (change(LEAF, 20, "<I", 0), "element 0 of page 3 overlaps"),
        (change(LEAF, 28, "<I", 2**31), "element 0 of page 3 ends beyond its page"),
        (change(LEAF, 80, "<B", 255), "element 1 of page 3 is out of order"),
        (change_metas(16, pages.MAGIC[::-1]), "big-endian"),
        (change_metas(20, b"\1"), "format version 1"),
        (change_metas(56, b"\xff"), "wrong checksum"),
    ],
)
def test_damage_is_named(damage, cause):
    data = written({b"b": ITEMS})
    damage(data)
    with pytest.raises(DamagedFile, match=cause):
        read(data)


def test_a_file_that_ends_anywhere_is_truncated():
    data = written({b"b": ITEMS})
    for size in range(0, len(data), 37):
        with pytest.raises(DamagedFile, match="truncated"):
            read(data[:size])
