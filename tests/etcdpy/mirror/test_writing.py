"""The requests for a change. Each of them may be repeated."""

from __future__ import annotations

import asyncio

import pytest

from etcdpy.client import Client, UnknownOutcome
from etcdpy.client.flow import now
from etcdpy.mirror.changes import Change, Remove, Renew, Write
from etcdpy.mirror.tree import Entry
from etcdpy.mirror.writing import AT_ONCE, for_each, make, make_again, stages
from tests.etcdpy.client.script import Script, answer, node
from tests.etcdpy.mirror.sides import files, session
from tests.support.simulated_time import in_simulated_time


def made(there: Client, change: Change, known_index: int | None = None) -> int:
    return there.run(make(there.session, change, known_index))


def test_a_file_gets_its_value_and_its_remaining_time(there: Client) -> None:
    index = made(there, Write("/a", Entry("", now() + 1000)))
    written = there.get("/a")
    assert (written.value, written.modified_index) == ("", index)
    assert 900 < (written.ttl or 0) <= 1000


def test_a_key_whose_time_is_over_gets_one_second() -> None:
    script = Script(lambda url: answer({"action": "set", "node": node("/a", "1")}))
    script.play(make(session(), Write("/a", Entry("1", ends=0.0))))
    assert script.asked[0].request.body == "value=1&ttl=1"


def test_a_directory_gets_and_loses_a_ttl_and_keeps_its_contents(there: Client) -> None:
    there.set("/dir/a", "1")
    assert made(there, Renew("/dir", Entry(None, now() + 1000))) > 0
    assert (there.get("/dir").ttl or 0) > 900
    made(there, Write("/dir", Entry(None)))
    assert (there.get("/dir").ttl, files(there)) == (None, {"/dir/a": "1"})


def test_etcd_3_5_may_refuse_a_ttl_for_a_directory_but_other_failures_count() -> None:
    def update_fails_with(cause: str) -> int:
        replies = iter([answer({"errorCode": 102}, 403), answer({"errorCode": 300, "cause": cause}, 500)])
        index: int = Script(lambda url: next(replies)).play(make(session(), Write("/dir", Entry(None))))
        return index

    assert update_fails_with("102: Not a file ()") == 0
    with pytest.raises(UnknownOutcome):
        update_fails_with("request timed out")


def test_a_removal_takes_everything_and_may_find_nothing(there: Client) -> None:
    there.set("/dir/a", "1")
    there.set("/file", "1")
    assert made(there, Remove("/dir")) > 0
    assert made(there, Remove("/dir")) == made(there, Remove("/file/below")) == 0
    assert files(there) == {"/file": "1"}


def test_a_key_that_has_changed_since_the_known_index_stays_as_it_is(there: Client) -> None:
    known = there.set("/a", "ours", ttl=1000).index
    there.set("/a", "theirs")
    there.mkdir("/dir")
    for change in (Remove("/a"), Renew("/a", Entry("ours", now() + 1000)), Remove("/dir")):
        assert made(there, change, known) == 0
    assert [(one.key, one.value, one.ttl) for one in there.ls()] == [("/a", "theirs", None), ("/dir", None, None)]


def test_a_renewal_changes_only_the_time_unless_the_key_has_expired(there: Client) -> None:
    known = there.set("/a", "1", ttl=100).index
    for key in ("/a", "/expired"):
        assert made(there, Renew(key, Entry("2", now() + 1000)), known) == there.get(key).modified_index
        assert (there.get(key).ttl or 0) > 900
    assert files(there) == {"/a": "1", "/expired": "2"}


def test_removals_come_first_then_directories_from_the_top_then_files() -> None:
    file, inner, outer = Write("/f", Entry("1")), Write("/a/b", Entry(None)), Write("/a", Entry(None))
    deep, removal = Renew("/a/b/c", Entry("1", 5.0)), Remove("/x/y/z")
    assert [*stages([file, inner, outer, deep, removal])] == [[removal], [outer], [inner], [file, deep]]


def test_a_limited_number_of_items_is_in_work_at_a_time() -> None:
    ended_at: list[float] = []

    async def work(_: int) -> None:
        await asyncio.sleep(1)
        ended_at.append(asyncio.get_running_loop().time())

    in_simulated_time(for_each(range(AT_ONCE + 1), work))
    assert ended_at == [1] * AT_ONCE + [2]


def test_the_first_exception_ends_all_work() -> None:
    done: list[float] = []

    async def work(number: int) -> None:
        await asyncio.sleep(number)
        done.append(1 / number)

    async def scenario() -> None:
        with pytest.raises(ZeroDivisionError):
            await for_each(range(3), work)
        await asyncio.sleep(10)

    in_simulated_time(scenario())
    assert done == []


def test_a_new_directory_has_its_ttl(there: Client) -> None:
    made(there, Write("/dir", Entry(None, now() + 1000)))
    assert there.get("/dir").dir
    assert (there.get("/dir").ttl or 0) > 900


def test_a_repeated_change_returns_its_own_index_or_0(there: Client) -> None:
    known = there.set("/a", "1").index
    there.set("/a", "theirs")
    assert there.run(make_again(there.session, Remove("/a"), known)) == 0
    script = Script(lambda _: answer({"action": "update", "node": node("/a", "1")}))
    assert script.play(make_again(session(), Renew("/a", Entry("1", 5000.0)), 4)) == 5
