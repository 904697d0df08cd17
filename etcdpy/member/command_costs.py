"""Estimates how long commands take to apply, so that a follower can tell a busy leader from a dead one.

It counts deletions and comparisons of ranges, which can take seconds (`cluster/slow_commands.py`).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from etcdpy.v2.commands import Op as Op2
from etcdpy.v2.store.key_node import Directory, Node
from etcdpy.v3.commands import Op as Op3
from etcdpy.v3.store import ranges
from etcdpy.v3.store.keyspace import Keyspace
from etcdpy.v3.store.transaction import MAX_VISITS

SECONDS_PER_KEY: Final = 4e-6
COMPARISONS_PER_DELETION: Final = 6
_WRAPPERS: Final = frozenset((Op2.ON_BEHALF, Op2.WITH_PASSWORD, Op3.ON_BEHALF, Op3.ADMITTED))


def expected_seconds(commands: Sequence[Any], root: Directory, keys: Keyspace) -> float:
    return SECONDS_PER_KEY * sum(_deleted(command, root, keys) for command in commands)


def _deleted(command: Sequence[Any], root: Directory, keys: Keyspace) -> int:
    """The number of keys that the command may delete. Comparisons count as the deletions that take as long."""
    op = command[-1]
    if op in _WRAPPERS:
        return _deleted(command[-2], root, keys)
    if op == Op3.TXN:
        compared = sum(ranges.count(keys, compare[0], compare[1]) for compare in command[0])
        if compared > MAX_VISITS + len(keys.living):  # it is refused
            return 0
        deleted = max(sum(_deleted(one, root, keys) for one in branch) for branch in command[1:3])
        return compared // COMPARISONS_PER_DELETION + deleted
    if op == Op3.DELETE_RANGE:
        return ranges.count(keys, command[0], command[1])
    if op in (Op3.LEASE_REVOKE, Op3.LEASE_EXPIRE):
        leases = map(keys.leases.get, command[0] if op == Op3.LEASE_EXPIRE else [command[0]])
        return sum(len(lease.keys) for lease in leases if lease is not None)
    return _below(root, command[0]) if op == Op2.DELETE and command[2] else 0


def _below(root: Directory, path: str) -> int:
    node: Node | None = root
    for name in filter(None, path.split("/")):
        node = node.children.get(name) if isinstance(node, Directory) else None
    count, waiting = 0, [node] if isinstance(node, Directory) else []
    while waiting:
        children = waiting.pop().children.values()
        count += len(children)
        waiting += [child for child in children if isinstance(child, Directory)]
    return count
