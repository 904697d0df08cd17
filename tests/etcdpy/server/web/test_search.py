"""The search finds keys by their names and values, and only those that the user may read."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from etcdpy.server.v2.store.store import Store
from etcdpy.server.web.search import MAX_FOUND, SHOWN_CHARACTERS, search


def find(store: Store, text: str, below: str = "/", may_read: Callable[[str], bool] = lambda key: True) -> Any:
    steps = search(store, below, text, may_read)
    while True:
        try:
            next(steps)
        except StopIteration as end:
            return end.value


@pytest.fixture
def store() -> Store:
    store = Store()
    for key, value in {"/app/color": "Red", "/app/size": "10", "/web/color": "blue", "/_hidden/color": "x"}.items():
        store.set(key, value, False, None, False, 0)
    return store


@pytest.mark.parametrize(
    ("text", "below", "keys"),
    [
        ("COL", "/", ["/app/color", "/web/color"]),
        ("red", "/", ["/app/color"]),
        ("app", "/", ["/app"]),
        ("app/", "/", ["/app/color", "/app/size"]),
        ("color", "/app", ["/app/color"]),
        ("color", "/_hidden", ["/_hidden/color"]),
        ("color", "/missing", []),
        ("color", "/app/size", []),
    ],
)
def test_names_values_and_places(store: Store, text: str, below: str, keys: list[str]) -> None:
    assert [node["key"] for node in find(store, text, below)["nodes"]] == keys


def test_keys_that_the_user_may_not_read_are_not_found(store: Store) -> None:
    found = find(store, "color", may_read=lambda key: key.startswith("/web/"))
    assert [node["key"] for node in found["nodes"]] == ["/web/color"]


def test_too_many_results_are_cut_and_it_says_so() -> None:
    store = Store()
    for number in range(MAX_FOUND + 1):
        store.set(f"/{number}", "x", False, None, False, 0)
    found = find(store, "x")
    assert len(found["nodes"]) == MAX_FOUND
    assert found["nodes"] == sorted(found["nodes"], key=lambda node: node["key"])
    assert found["is_cut"]
    assert not find(store, "12")["is_cut"]


def test_a_permission_for_all_keys_in_a_directory_shows_the_directory(store: Store) -> None:
    found = find(store, "", may_read=lambda key: key in ("/web/", "/app/size"))
    assert [node["key"] for node in found["nodes"]] == ["/app/size", "/web"]


def test_a_whole_value_is_searched_and_its_beginning_is_shown() -> None:
    store, beginning = Store(), "x" * SHOWN_CHARACTERS
    store.set("/Red/a", "old", False, None, False, 0)
    store.update("/Red/a", f"{beginning}red", None, False, 0)
    assert find(store, "red")["nodes"] == [
        {"key": "/Red", "dir": True, "modifiedIndex": 1},
        {"key": "/Red/a", "value": beginning, "modifiedIndex": 2},
    ]
