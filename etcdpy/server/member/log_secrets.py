"""Removes the secret that signs v3's tokens from entries that leave the cluster."""

from __future__ import annotations

from typing import Any, Final

from cluster.codec import Kind, Payload, pack_payload, prefix_of, unpack_payload, with_prefix
from etcdpy.server.v3.commands import Op
from raft.messages import Entry, EntryType

_WITH_SECRET: Final = frozenset((Op.AUTH_ENABLE, Op.NEW_SECRET))
_WITH_COMMAND: Final = frozenset((Op.ADMITTED, Op.ON_BEHALF))


def entry_without_secret(entry: Entry) -> Entry:
    if entry.type != EntryType.NORMAL or not entry.data:
        return entry
    kind, proposal_id, body = unpack_payload(entry.data)
    if kind != Kind.COMMANDS or (commands := [_command_without_secret(command) for command in body]) == body:
        return entry
    return entry._replace(data=with_prefix(prefix_of(entry.data), pack_payload(Payload(kind, proposal_id, commands))))


def _command_without_secret(command: list[Any]) -> list[Any]:
    """A secret, and a command in another one, are the last field."""
    op = command[-1]
    if op in _WITH_SECRET:
        return [*command[:-2], b"", op]
    if op in _WITH_COMMAND:
        return [*command[:-2], _command_without_secret(command[-2]), op]
    return command
