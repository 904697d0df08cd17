"""A full store refuses all writes that need more space.

It still accepts deletions, and writes that only extend a TTL. Otherwise, all registered services would expire.
"""

from __future__ import annotations

from etcdpy.server.v2.commands import Command, CompareAndSwap, Create, OnBehalf, Set, Update, WithPassword
from etcdpy.server.v2.errors import RAFT_INTERNAL, EtcdError
from etcdpy.server.v2.store.store import Store


def refusal(store: Store, command: Command) -> EtcdError | None:
    """The error for a command that needs more space."""
    if isinstance(command, OnBehalf | WithPassword):
        command = command.command
    if isinstance(command, Set | Create | Update | CompareAndSwap) and not _is_refresh(store, command):
        return EtcdError(RAFT_INTERNAL, "etcdserver: mvcc: database space exceeded")
    return None


def _is_refresh(store: Store, command: Set | Create | Update | CompareAndSwap) -> bool:
    """Many programs extend a TTL by writing the same value again, or no value to a directory."""
    if isinstance(command, Create) or command.ttl_ns is None:
        return False
    if command.refresh:
        return True
    try:
        return (store.get(command.path, False, False, 0).node.value or "") == command.value
    except EtcdError:
        return False
