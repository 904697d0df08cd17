from __future__ import annotations

from etcdpy.mirror.lifetimes import Lifetimes
from etcdpy.mirror.tree import Entry


def test_a_key_is_looked_at_after_half_of_its_time() -> None:
    lifetimes = Lifetimes()
    lifetimes.written("/long", Entry("1", 100.0), 5, time=0.0)
    lifetimes.written("/short", Entry("1", 10.0), 6, time=0.0)
    assert (lifetimes.seconds_left(1.0), lifetimes.due(4.9)) == (4.0, [])
    assert lifetimes.due(5.0) == ["/short"]
    lifetimes.written("/short", Entry("1", 30.0), 7, time=5.0)
    assert lifetimes.due(17.4) == []
    assert lifetimes.due(60.0) == ["/short", "/long"]


def test_a_key_that_no_longer_expires_is_not_looked_at() -> None:
    lifetimes = Lifetimes()
    lifetimes.written("/a", Entry("1", 10.0), 5, time=0.0)
    lifetimes.written("/a", Entry("1"), 6, time=1.0)
    assert lifetimes.due(60.0) == []


def test_only_files_have_an_index_to_compare() -> None:
    lifetimes = Lifetimes()
    lifetimes.written("/file", Entry("1", 10.0), 5, time=0.0)
    lifetimes.written("/directory", Entry(None, 10.0), 6, time=0.0)
    assert [lifetimes.known_index(key) for key in ("/file", "/directory", "/unknown")] == [5, None, None]


def test_only_the_last_write_of_a_key_sets_its_time_and_the_pause_is_at_least_half_a_second() -> None:
    lifetimes = Lifetimes()
    lifetimes.written("/extended", Entry("1", 2.0), 5, time=0.0)
    lifetimes.written("/extended", Entry("1", 100.0), 6, time=0.0)
    lifetimes.written("/over", Entry("1", 0.0), 7, time=0.0)
    assert (lifetimes.seconds_left(0.0), lifetimes.seconds_left(2.0)) == (0.5, 0.0)
    assert lifetimes.due(2.0) == ["/over"]
