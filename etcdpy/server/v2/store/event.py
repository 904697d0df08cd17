"""Events, as clients see them (etcd 3.4, etcdserver/api/v2store/event.go and node_extern.go)."""

from __future__ import annotations

from typing import Any, Final

from etcdpy.server.v2.store.text_size import saved_bytes, text_bytes

EVENT_BYTES: Final = 500
"""The memory for an event without its texts."""


class NodeView:
    """A node, as clients see it. `value` is None for directories, and for deleted and expired nodes: then the JSON has
    no `value`. `expiration_ns` is in nanoseconds since the epoch, `ttl` in seconds, rounded up. The root's `key` is "".
    This is not a NamedTuple, because each write creates two of them, and a class with slots needs only a quarter of the
    time."""

    __slots__ = ("created_index", "dir", "expiration_ns", "key", "modified_index", "nodes", "ttl", "value")

    def __init__(
        self,
        key: str,
        value: str | None,
        dir: bool,
        modified_index: int,
        created_index: int,
        expiration_ns: int | None = None,
        ttl: int = 0,
        nodes: tuple[NodeView, ...] | None = None,
    ) -> None:
        self.key = key
        self.value = value
        self.dir = dir
        self.modified_index = modified_index
        self.created_index = created_index
        self.expiration_ns = expiration_ns
        self.ttl = ttl
        self.nodes = nodes

    def fields(self) -> tuple[Any, ...]:
        """All fields, in the order of the constructor's parameters."""
        return (
            *(self.key, self.value, self.dir, self.modified_index, self.created_index),
            *(self.expiration_ns, self.ttl, self.nodes),
        )

    def with_value(self, value: str) -> NodeView:
        """A copy with another value."""
        return NodeView(
            *(self.key, value, self.dir, self.modified_index, self.created_index),
            *(self.expiration_ns, self.ttl, self.nodes),
        )

    def __eq__(self, other: object) -> bool:
        return isinstance(other, NodeView) and self.fields() == other.fields()

    def __hash__(self) -> int:
        return hash(self.fields())

    def __repr__(self) -> str:
        return f"NodeView{self.fields()}"


class Account:
    """The memory of all events in a history. They refer to this, because the history itself would make a cycle."""

    def __init__(self) -> None:
        self.size = 0


class Event:
    """`index` is the index of the event, and `store_index` that of the store at the time of the answer. Watchers don't
    see an event with `refresh`. `rendered` and `chunked` keep the encoded JSON, so that it is encoded only once for all
    watchers. While a history has the event, its memory is a part of `account`.
    """

    __slots__ = (
        "account",
        "action",
        "chunked",
        "index",
        "json_bytes",
        "node",
        "node_bytes",
        "prev_node",
        "refresh",
        "rendered",
        "store_index",
        "value_bytes",
    )

    def __init__(
        self,
        action: str,
        node: NodeView,
        prev_node: NodeView | None = None,
        store_index: int = 0,
        refresh: bool = False,
    ) -> None:
        self.action = action
        self.node = node
        self.prev_node = prev_node
        self.index = node.modified_index
        self.store_index = store_index
        self.refresh = refresh
        self.rendered: bytes | None = None
        self.chunked: bytes | None = None
        self.account: Account | None = None
        self.json_bytes = 0  # of `rendered` and `chunked`
        self.node_bytes = 0  # the rest of its memory
        self.value_bytes = 0  # in a snapshot

    def count_in(self, account: Account) -> None:
        """Both values count, although events share them at first: after a snapshot, they don't."""
        key, value = self.node.key, self.node.value or ""
        previous = "" if self.prev_node is None else self.prev_node.value or ""
        if key.isascii() and value.isascii() and previous.isascii():
            self.value_bytes = len(value) + len(previous)
            self.node_bytes = EVENT_BYTES + 2 * len(key) + self.value_bytes
        else:
            self.value_bytes = saved_bytes(value) + saved_bytes(previous)
            self.node_bytes = EVENT_BYTES + 2 * text_bytes(key) + text_bytes(value) + text_bytes(previous)
        self.account = account
        account.size += self.node_bytes + self.json_bytes

    def count_json(self, more_bytes: int) -> None:
        """Call this when `rendered` or `chunked` changes."""
        self.json_bytes += more_bytes
        if self.account is not None:
            self.account.size += more_bytes

    @property
    def created(self) -> bool:
        """Whether the HTTP status is 201 instead of 200 (etcd: Event.IsCreated)."""
        return self.action == "create" or (self.action == "set" and self.prev_node is None)
