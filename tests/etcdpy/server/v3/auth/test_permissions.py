"""A user's ranges, compared with a simple look at every key."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdpy.server.v3.auth.permissions import Ranges
from tests.etcdpy.server.v3.store.model import within

ALL = [bytes((letter, *more)) for letter in b"abcde" for more in ((), (0,), (1,))]
keys = st.sampled_from([b"a", b"b", b"b\0", b"c", b"d"])
ends = st.sampled_from([b"", b"\0", b"b", b"b\0", b"c", b"d", b"e"])
ranges = st.tuples(keys, ends).filter(lambda one: one[1] in (b"", b"\0") or one[0] < one[1])


@given(st.lists(ranges, max_size=5), ranges)
def test_a_range_is_allowed_if_all_its_keys_are(granted: list[tuple[bytes, bytes]], asked: tuple[bytes, bytes]) -> None:
    wanted = [key for key in ALL if within(key, *asked)]
    allowed = all(any(within(key, *one) for one in granted) for key in wanted)
    if asked[1] == b"\0":
        allowed = allowed and any(end == b"\0" for _, end in granted)
    assert Ranges(granted).contain(*asked) == allowed


def test_ranges_that_touch_are_joined() -> None:
    assert Ranges([(b"a", b"b"), (b"b", b"c")]).contain(b"a", b"c")


def test_an_empty_range_counts_as_its_first_key() -> None:
    allowed = Ranges([(b"b", b"c")])
    assert [allowed.contain(key, end) for key, end in ((b"b", b"a"), (b"c", b"c"), (b"c", b"b"))] == [
        True,
        False,
        False,
    ]


@pytest.mark.parametrize(
    ("granted", "asked", "is_allowed"),
    [
        ([(b"d", b"e"), (b"a", b"b")], (b"a", b"b"), True),
        ([(b"a", b"b"), (b"d", b"e")], (b"c", b""), False),
        ([(b"a", b"c"), (b"b", b"\0")], (b"a", b"\0"), True),
        ([(b"a", b"\0"), (b"b", b"c")], (b"z", b""), True),
        ([(b"a", b"c")], (b"a", b"\0"), False),
    ],
)
def test_gaps_and_open_ends(granted: list[tuple[bytes, bytes]], asked: tuple[bytes, bytes], is_allowed: bool) -> None:
    assert Ranges(granted).contain(*asked) == is_allowed
