"""Events, as clients see them (etcd 3.4, etcdserver/api/v2store/event.go and node_extern.go)."""

from __future__ import annotations

from typing import Any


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


class Event:
    """`index` is the index of the event, and `store_index` that of the store at the time of the answer. Watchers don't
    see an event with `refresh`. `rendered` and `chunked` keep the encoded JSON, so that it is encoded only once for all
    watchers.
    """

    __slots__ = ("action", "chunked", "index", "node", "prev_node", "refresh", "rendered", "store_index")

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

    @property
    def created(self) -> bool:
        """Whether the HTTP status is 201 instead of 200 (etcd: Event.IsCreated)."""
        return self.action == "create" or (self.action == "set" and self.prev_node is None)
