"""The small modules of this folder: the fair queue, and the header with the credentials."""

from __future__ import annotations

import pytest

from etcdpy.server.login.credentials import parse_basic
from etcdpy.server.login.fair_queue import FairQueue


def test_the_fair_queue_serves_groups_in_turn() -> None:
    queue: FairQueue[str] = FairQueue()
    for path, work in ((("a", "x"), "1"), (("a", "x"), "2"), (("a", "y"), "3"), (("b", "x"), "4"), ((), "0")):
        queue.add(path, work)
    assert (queue.waiting, queue.waiting_in("a"), queue.waiting_in("c")) == (5, 3, 0)
    assert [queue.take() for _ in range(5)] == ["0", "1", "4", "3", "2"]
    with pytest.raises(KeyError):
        queue.take()
    assert queue.waiting == 0


@pytest.mark.parametrize(
    ("header", "login"),
    [
        (b"Basic YTpi", ("a", b"b")),
        (b"bAsIc YTpi", ("a", b"b")),
        (b"Basic YTpiOmM=", ("a", b"b:c")),
        (b"Basic Og==", ("", b"")),
        (b"Basic YTo=", ("a", b"")),
        (b"Basic YTr/", ("a", b"\xff")),
        (b"Basic w6T/OmI=", ("ä\udcff", b"b")),
        (b"Basic  YTpi", None),
        (b"Basic YTpi ", None),
        (b"Basic YTpi=", None),
        (b"Basic YTp", None),
        (b"Basic YQ==", None),
        (b"Basic", None),
        (b"Basic ", None),
        (b"Bearer YTpi", None),
        (b"Basic YTpi\xff", None),
        (b"BasicYTpi", None),
    ],
)
def test_basic_headers_are_parsed_as_in_go(header: bytes, login: tuple[str, bytes] | None) -> None:
    assert parse_basic(header) == login
