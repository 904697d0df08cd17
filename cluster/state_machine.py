"""The interface of the replicated state machine. It must be deterministic. `cluster` doesn't interpret its commands."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple, Protocol


class Position(NamedTuple):
    """The position of a batch of commands in the log.

    `now_ns` is the cluster time in nanoseconds since the Unix epoch, when the leader added the entry. It is the same on
    every member and in every replay, and never decreases. `apply` must not use any other clock.
    """

    raft_index: int
    raft_term: int
    now_ns: int


class UnknownCommand(Exception):
    """This program does not know a command of the log. `str()` names the command."""


class StateMachine(Protocol):
    """The same commands at the same positions must give the same state and results on every member.

    If a command can take about an election timeout, add a method `expected_seconds(commands) -> float`, with a rough
    time for applying them to the present state (`slow_commands`).
    """

    def apply(self, commands: Sequence[Any], position: Position) -> Sequence[Any]:
        """Applies a batch of commands in order, and returns one result for each. A refusal is a result, too. A command
        is a msgpack value. Arrays are lists, and text is `str` with surrogateescape.

        The only exception is UnknownCommand, for a command of a newer program. Then this member stops."""

    def membership_changed(self, position: Position) -> None:
        """Called after each membership change. Some state machines count these, too, as in etcd."""

    def dump(self) -> Iterator[bytes]:
        """Yields the whole state as pieces of at most about 1 MiB. The caller applies no commands before the end of the
        iterator. Normally, a forked child process runs it."""

    def load(self, pieces: Iterable[bytes]) -> None:
        """Replaces the whole state by the pieces from `dump`."""
