"""The JSON of the members becomes nodes, events, members, users and roles."""

from __future__ import annotations

from datetime import UTC, datetime

from etcdpy.client.values import Member, Node, Role, User, read_event, read_member, read_node, read_role, read_user

EMPTY, DEEP, LAST = Node("/a", ""), Node("/b/c", "1", ttl=0), Node("/e", "2")
ROOT = Node("/", dir=True, nodes=(EMPTY, Node("/b", dir=True, nodes=(DEEP,)), Node("/d", dir=True), LAST))


def test_the_files_of_a_directory_come_in_order_from_any_depth() -> None:
    assert [*ROOT.files()] == [EMPTY, DEEP, LAST]
    assert [*EMPTY.files()] == [EMPTY]


def test_all_nodes_of_a_listing_have_the_index_of_the_store() -> None:
    root = read_node({"dir": True, "nodes": [{"key": "/a", "value": "", "createdIndex": 1, "modifiedIndex": 2}]}, 9)
    assert root == Node("/", dir=True, nodes=(Node("/a", "", created_index=1, modified_index=2, index=9),), index=9)


def test_a_key_in_its_last_moment_still_has_a_ttl() -> None:
    """etcd leaves out a TTL of 0, and writes nanoseconds."""
    node = read_node({"key": "/a", "expiration": "2026-01-02T03:04:05.123456789Z"}, 9)
    assert (node.ttl, node.expiration) == (0, datetime(2026, 1, 2, 3, 4, 5, 123456, UTC))


def test_a_watch_after_any_node_of_an_event_begins_after_the_event() -> None:
    node = {"key": "/a", "createdIndex": 3}
    event = read_event({"action": "update", "node": node | {"modifiedIndex": 5}, "prevNode": node})
    assert event.previous is not None
    assert (event.index, event.node.index, event.previous.index) == (5, 5, 5)
    assert read_event({"action": "set", "node": node}).previous is None


def test_null_is_an_empty_list() -> None:
    member = read_member({"id": "1", "name": "", "peerURLs": ["http://a"], "clientURLs": None})
    assert member == Member("1", "", ("http://a",), ())
    assert read_member({"id": "1", "name": "", "peerURLs": None, "clientURLs": None}).peer_urls == ()
    assert read_role({"role": "r", "permissions": {"kv": {"read": None, "write": None}}}).write == ()
    assert read_user({"user": "ann", "roles": None}) == User("ann", ())
    assert read_role({"role": "r", "permissions": {"kv": {"read": None, "write": ["/a"]}}}) == Role("r", (), ("/a",))


def test_the_roles_of_a_user_are_names_or_whole_roles() -> None:
    assert read_user({"user": "ann", "roles": ["a", {"role": "b"}]}).roles == ("a", "b")


def test_nodes_are_printed_briefly() -> None:
    assert [repr(ROOT), repr(DEEP), repr(EMPTY)] == ["<Node / 4 nodes>", "<Node /b/c '1', ttl=0>", "<Node /a ''>"]
