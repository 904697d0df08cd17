"""Rebuilds etcd's v2 store from its JSON in a snapshot, and the requests after it.

etcd has one tree: the members below `/0`, the keys below `/1`, and the users and roles below `/2`. Each change in any
part uses an index. Later requests depend on it, for example by `prevIndex`, so all parts are rebuilt. Expirations are
absolute times, so the requests are applied at time 0.

One rule depends on the version: etcd 3.4 updates the TTL of a directory, and 3.5 refuses that, and uses no index.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from datetime import datetime
from typing import Any, Final

from cluster.members.cluster_version import Version
from etcdpy.server.etcd_files.directory.files import CannotImport
from etcdpy.server.v2.auth.model import Permissions, Role, User, as_names
from etcdpy.server.v2.errors import EtcdError
from etcdpy.server.v2.state_machine import EtcdStateMachine
from etcdpy.server.v2.store.key_node import Directory, File, Node
from etcdpy.server.v2.store.store import NODE_BYTES, Store, deadline_bytes, unsaved_bytes
from etcdpy.server.v2.store.text_size import text_bytes
from etcdpy.server.v2.store.ttl_heap import Deadline

METHODS: Final = frozenset((b"PUT", b"POST", b"DELETE", b"SYNC", b"QGET", b"GET", b"HEAD"))
_REFUSES_DIRECTORY_UPDATES: Final = Version(3, 5)
_TIME: Final = re.compile(r"([^.]*?)(?:\.(\d+))?(Z|[+-]\d\d:\d\d)")


class V2Store:
    def __init__(self, saved: bytes) -> None:
        """`saved` is empty if there is no snapshot. Raises ValueError, LookupError and TypeError for invalid JSON."""
        self._store = Store()
        self._directory_updates: dict[bool, str] = {}  # a path, by whether its update was refused
        if saved:
            tree = json.loads(saved)
            _fill(self._store, _directory(tree["Root"]), tree["CurrentIndex"])
        for part in ("0", "1"):
            self._store.root.children.setdefault(part, Directory(0, 0, None))

    def children(self, *names: str) -> dict[str, Node]:
        """The content of a directory, or nothing."""
        node: Node | None = self._store.root
        for name in names:
            node = node.children.get(name) if isinstance(node, Directory) else None
        return node.children if isinstance(node, Directory) else {}

    def values(self, *names: str) -> dict[str, str]:
        """The keys in a directory."""
        return {name: node.value for name, node in self.children(*names).items() if isinstance(node, File)}

    def skip_indexes(self, count: int) -> None:
        self._store.index += count

    def apply(self, request: Any) -> None:
        """Applies a `V2Request`. One that etcd has refused is refused again."""
        with suppress(EtcdError):
            self._apply(request, _text(request.path), _text(request.value), _text(request.prev_value))

    def _apply(self, request: Any, path: str, value: str, prev_value: str) -> None:
        store, method, expiration = self._store, request.method, request.expiration_ns or None
        is_conditional = bool(prev_value or request.prev_index)
        if method == b"SYNC":
            while store.expire(request.time_ns):
                pass
        elif method == b"POST":
            store.create(path, value, request.dir, True, expiration, 0)
        elif method == b"DELETE" and is_conditional:
            store.compare_and_delete(path, prev_value, request.prev_index, 0)
        elif method not in (b"PUT", b"DELETE") or path == "/1":  # a read, or a change of the read-only root
            pass
        elif method == b"DELETE":
            store.delete(path, request.dir, request.recursive, 0)
        elif list(request.prev_exist) == [False]:
            store.create(path, value, request.dir, False, expiration, 0)
        elif is_conditional:
            store.compare_and_swap(path, prev_value, request.prev_index, value, expiration, request.refresh, 0)
        elif request.prev_exist:
            self._update(path, value, expiration, request.refresh)
        else:
            store.set(path, value, request.dir, expiration, request.refresh, 0)

    def _update(self, path: str, value: str, expiration: int | None, refresh: bool) -> None:
        _, *parents, name = path.split("/")
        if not value and isinstance(self.children(*parents).get(name), Directory):
            self._directory_updates.setdefault(self._has_rules_of_3_5, path)
            if self._has_rules_of_3_5:
                return
        self._store.update(path, value, expiration, refresh, 0)

    @property
    def _has_rules_of_3_5(self) -> bool:
        return Version.parse(self.values("0").get("version", "0.0")) >= _REFUSES_DIRECTORY_UPDATES

    def validate_rules(self, has_database_of_3_5: bool) -> None:
        """Raises CannotImport if a request was applied with other rules than those of the last etcd. Each start of etcd
        applies the log again, so clients may have seen both results. And the cluster's version follows the program's
        only after a while."""
        is_refused_now = self._has_rules_of_3_5 or has_database_of_3_5
        if path := self._directory_updates.get(not is_refused_now):
            raise CannotImport(
                f"etcd's WAL changes the TTL of the v2 directory {path.removeprefix('/1')[:100]}, which etcd 3.4"
                " accepts and 3.5 refuses, and both versions may have applied it. Start etcd once more with"
                " --snapshot-count=1, write any key, and stop it with SIGTERM"
            )

    @property
    def is_used(self) -> bool:
        return bool(self.children("1") or self.children("2"))

    def move_to(self, machine: EtcdStateMachine) -> None:
        """Replaces the machine's keys, index, users and roles. The history of events is empty."""
        root = Directory(0, 0, None)
        root.children.update(self.children("1"))
        _fill(machine.store, root, self._store.index)
        users = [_user(json.loads(text)) for text in self.values("2", "users").values()]
        roles = [_role(json.loads(text)) for text in self.values("2", "roles").values()]
        machine.auth.restore((self.values("2").get("enabled") == "true", bool(self.children("2")), users, roles))


def _text(data: bytes) -> str:
    return data.decode("utf-8", "surrogateescape")


def _node(fields: dict[str, Any]) -> Node:
    return File(fields["Value"], *_numbers(fields)) if fields["Children"] is None else _directory(fields)


def _numbers(fields: dict[str, Any]) -> tuple[int, int, int | None]:
    return fields["CreatedIndex"], fields["ModifiedIndex"], _expiration_ns(fields["ExpireTime"])


def _directory(fields: dict[str, Any]) -> Directory:
    directory = Directory(*_numbers(fields))
    for name, child in fields["Children"].items():
        directory.children[name] = _node(child)
    return directory


def _expiration_ns(text: str) -> int | None:
    """Go's zero time means none."""
    parts = _TIME.fullmatch(text)
    if parts is None:
        raise ValueError(f"{text[:40]!r} is not a time")
    if text.startswith("0001-"):
        return None
    seconds = int(datetime.fromisoformat(parts[1] + parts[3]).timestamp())
    return seconds * 10**9 + int((parts[2] or "").ljust(9, "0"))


def _fill(store: Store, root: Directory, index: int) -> None:
    size = unsaved = 0
    deadlines: list[Deadline] = []
    for path, name, node in _walk(root):
        size += NODE_BYTES + text_bytes(name) + (text_bytes(node.value) if isinstance(node, File) else 0)
        unsaved += unsaved_bytes(node)
        if node.expiration_ns is not None:
            deadlines.append((node.expiration_ns, node.created_index, path))
            size += deadline_bytes(path)
    store.restore(index, size, unsaved, root, deadlines, (), {}, None)


def _walk(root: Directory) -> Iterator[tuple[str, str, Node]]:
    waiting = [("", root)]
    while waiting:
        parent, directory = waiting.pop()
        for name, node in directory.children.items():
            yield f"{parent}/{name}", name, node
            if isinstance(node, Directory):
                waiting.append((f"{parent}/{name}", node))


def _user(fields: dict[str, Any]) -> User:
    return User(fields["user"], fields.get("password", ""), as_names(fields.get("roles")))


def _role(fields: dict[str, Any]) -> Role:
    granted, revoked = (fields.get(name) and _permissions(fields[name]) for name in ("grant", "revoke"))
    return Role(fields["role"], _permissions(fields["permissions"]), granted, revoked)


def _permissions(fields: dict[str, Any]) -> Permissions:
    return Permissions(as_names(fields["kv"]["read"]), as_names(fields["kv"]["write"]))
