"""A part of the store as a flat dictionary."""

from __future__ import annotations

import pytest

from etcdpy.mirror.tree import Entry, Reading, is_listed, read
from tests.etcdpy.client.script import Script, answer
from tests.etcdpy.mirror.sides import session


def test_a_tree_is_current_and_complete_and_may_take_a_minute() -> None:
    file = {"key": "/a/b", "value": "", "ttl": 10, "createdIndex": 2, "modifiedIndex": 3}
    nodes = [{"key": "/a", "dir": True, "nodes": [file]}, {"key": "/c", "value": "1"}]
    script = Script(lambda _: answer({"action": "get", "node": {"dir": True, "nodes": nodes}}, index=7))
    tree, index = script.play(read(session(), "/"))
    assert [*tree.items()] == [("/a", Entry(None)), ("/a/b", Entry("", script.time + 10, 3)), ("/c", Entry("1"))]
    [asked] = script.effects
    assert (index, asked.request.target, asked.seconds) == (7, "/v2/keys/?recursive=true&quorum=true", 60)


def test_a_missing_root_is_an_empty_tree_at_the_index_of_the_store() -> None:
    script = Script(lambda _: answer({"errorCode": 100, "index": 7}, 404))
    assert script.play(read(session(), "/_hidden")) == Reading({}, 7)


@pytest.mark.parametrize(
    ("root", "listed"), [("/", ["/a_b"]), ("/_h", ["/_h", "/_h/a"]), ("/a_b/_h", ["/a_b/_h"]), ("/a", [])]
)
def test_a_listing_leaves_out_the_hidden_names_below_its_root(root: str, listed: list[str]) -> None:
    keys = ["/a_b", "/a_b/_h", "/_h", "/_h/a", "/_h/_a", "/_hh"]
    assert [key for key in keys if is_listed(key, root)] == listed
