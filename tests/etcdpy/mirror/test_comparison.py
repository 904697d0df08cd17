from __future__ import annotations

from etcdpy.mirror.comparison import differences
from etcdpy.mirror.tree import Entry


def test_each_difference_is_named() -> None:
    source = {
        "/equal": Entry("1", 100.0),
        "/missing": Entry("1"),
        "/value": Entry("1"),
        "/kind": Entry(None),
        "/short": Entry("1", 100.0),
        "/permanent": Entry("1"),
        "/ending": Entry("1", 3.0),
    }
    destination = {
        "/equal": Entry("1", 103.0),
        "/more": Entry("1"),
        "/value": Entry("2"),
        "/kind": Entry("1"),
        "/short": Entry("1", 40.0),
        "/permanent": Entry("1", 100.0),
    }
    assert [*differences(source, destination, time=0.0)] == [
        "/kind: a directory at the source, a file at the destination",
        "/missing: only at the source",
        "/more: only at the destination",
        "/permanent: expires only at the destination",
        "/short: expires 60 s earlier at the destination",
        "/value: another value at the destination",
    ]


def test_keys_that_last_longer_at_the_destination_are_named_too() -> None:
    source = {
        "/ending": Entry("1", 1004.0),
        "/kind": Entry("1"),
        "/long": Entry("1", 1100.0),
        "/ttl": Entry("1", 1100.0),
    }
    destination = {"/kind": Entry(None), "/long": Entry("1", 1106.0), "/more": Entry("1", 1006.0), "/ttl": Entry("1")}
    assert [*differences(source, destination, time=1000.0)] == [
        "/kind: a file at the source, a directory at the destination",
        "/long: expires 6 s later at the destination",
        "/more: only at the destination",
        "/ttl: expires only at the source",
    ]
