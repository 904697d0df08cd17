"""The tree, the search and the history of v3, compared with simple models."""

from random import Random

import pytest

from etcdpy.server.v3 import commands
from etcdpy.server.v3.auth.model import AuthState, Permission, User
from etcdpy.server.v3.errors import RequestError
from etcdpy.server.v3.store.store import Store
from etcdpy.server.web import values
from etcdpy.server.web.v3 import revisions, tree
from etcdpy.server.web.v3.readable import Readable, Span
from tests.support.steps import finished

EVERYTHING = Readable([Span()])


def random_key(dice):
    return bytes(dice.choices(b"\0./0a\xff", k=dice.randint(1, 4)))


def may_read(auth, key):
    try:
        auth.check(commands.Caller("ann", auth.revision), key, b"", commands.PermissionKind.READ)
    except RequestError:
        return False
    return True


def walk(store, readable, prefix):
    """All keys below a directory, page by page."""
    keys, begin = [], b""
    while begin is not None:
        page = finished(tree.page(store, readable, prefix, Span(begin)))
        for node in page["nodes"]:
            key = bytes.fromhex(node["key"])
            below = walk(store, readable, key) if "count" in node else [key]
            assert len(below) == node.get("count", 1) > 0
            assert b"/" not in key[len(prefix) : -1 if "count" in node else None]
            keys += below
        begin = page["next"] and bytes.fromhex(page["next"])
    return keys


@pytest.mark.parametrize("seed", range(50))
def test_a_user_finds_exactly_the_keys_that_the_api_lets_it_read(seed, monkeypatch):
    monkeypatch.setattr(tree, "PAGE_ROWS", 3)
    monkeypatch.setattr(tree, "KEYS_AT_ONCE", 2)
    dice, store, auth = Random(seed), Store(), AuthState()
    keys = sorted({random_key(dice) for _ in range(80)})
    for key in keys:
        store.put(commands.Put(key, b"Value"))
    auth.enabled, auth.users["ann"] = True, User("", ("one", "missing", "two"))
    for role in ("one", "two"):
        ranges = [sorted((random_key(dice), random_key(dice))) for _ in range(dice.randint(0, 4))]
        auth.roles[role] = tuple(
            Permission(key, dice.choice((end, end, b"", b"\0")) if key < end else b"", dice.randint(0, 2))
            for key, end in ranges
        )
    readable, expected = Readable.of_user(auth, "ann"), [key for key in keys if may_read(auth, key)]
    assert walk(store, readable, b"") == expected
    assert [key for key in keys if key in readable] == expected
    found = finished(tree.search(store, readable, b"", "vALUE"))["nodes"]
    assert (
        [one["key"] for one in found] == tree.changed_keys(store.keys, readable, b"", 1) == [*map(bytes.hex, expected)]
    )


def test_keys_with_the_text_in_their_name_come_first_however_many_values_have_it(monkeypatch):
    monkeypatch.setattr(tree, "MAX_FOUND", 2)
    store = Store()
    for key in ("a", "b", "c", "d", "Ä"):
        store.put(commands.Put(key.encode(), "ä".encode()))
    found = finished(tree.search(store, EVERYTHING, b"", "ä"))
    assert ([bytes.fromhex(one["key"]).decode() for one in found["nodes"]], found["is_cut"]) == (["Ä", "a"], True)


def test_changes_that_are_compacted_or_too_many_are_unknown(monkeypatch):
    monkeypatch.setattr(tree, "MAX_CHANGES", 5)
    store = Store()
    for key in b"abcdef":
        store.put(commands.Put(bytes([key])))
    assert [tree.changed_keys(store.keys, EVERYTHING, b"", since) for since in (1, 6, 7, 8)] == [None, ["66"], [], None]
    store.compact(7)
    assert tree.changed_keys(store.keys, EVERYTHING, b"", 6) is None
    store.delete_range(commands.DeleteRange(b"a", b"z"))
    assert tree.changed_keys(store.keys, EVERYTHING, b"", 7) is None


def test_the_revisions_of_a_key_come_in_pages_and_end_at_the_compaction():
    store = Store()
    for number in range(2, 30):
        store.put(commands.Put(b"a", b"%d" % number))
    store.delete_range(commands.DeleteRange(b"a"))
    store.compact(8)  # the older versions are still in memory
    first = revisions.revisions(store.keys, b"a", 0, 0)
    assert (first["chosen"]["version"], first["previous"]["value"]) == (0, values.content(b"29"))
    second = revisions.revisions(store.keys, b"a", first["older"], 8)
    assert [one["revision"] for one in first["versions"] + second["versions"]] == list(range(30, 7, -1))
    assert (second["older"], second["chosen"]["value"], second["previous"]) == (None, values.content(b"8"), None)
    assert revisions.revisions(store.keys, b"a", 7, 7)["chosen"] is None


@pytest.mark.parametrize(
    ("value", "text"),
    [(b"a\n\tb", "a\n\tb"), (b"k8s\0", None), (b"\xc3", None), (("a" + "ä" * 200).encode(), "a" + "ä" * 149)],
)
def test_a_preview_is_text_unless_the_value_is_binary(value, text):
    assert values.preview(value) == {"text": text, "size": len(value)}
