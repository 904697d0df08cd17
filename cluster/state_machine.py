"""The interface of the replicated state machine. It must be deterministic. `cluster` doesn't interpret its commands."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple, Protocol, Self

from cluster.members.cluster_version import FIRST, Version


class _PositionTuple(NamedTuple):
    raft_index: int
    raft_term: int
    now_ns: int


class Position(_PositionTuple):
    """The position of a batch of commands in the log. It is the same on every member and in every replay.

    `now_ns` is the cluster time in nanoseconds since the Unix epoch, when the leader added the entry. It never
    decreases. `apply` must not use any other clock.

    `version` is the cluster's version when the commands were committed, so `apply` can keep the old meaning of old
    commands. It is no item of the tuple, because programs unpack the other three.
    """

    version: Version = FIRST

    def __new__(cls, raft_index: int, raft_term: int, now_ns: int, version: Version = FIRST) -> Self:
        position = tuple.__new__(cls, (raft_index, raft_term, now_ns))
        position.version = version
        return position

    def _replace(self, **changes: Any) -> Self:
        return type(self)(**{**self._asdict(), "version": self.version, **changes})


class UnknownCommand(Exception):
    """This program does not know a command of the log. `str()` names the command."""


class DumpFailed(Exception):
    """A program's `dump` or `freeze` has raised the exception in `__cause__`, which is logged with its traceback."""


class FrozenState(Protocol):
    """A state machine's state at one moment. Later commands don't change it."""

    def dump(self) -> Iterator[bytes]:
        """Like `StateMachine.dump`, once. The event loop waits for each piece, so it must be quick. It may be empty."""

    def close(self) -> None: ...


class StateMachine(Protocol):
    """The same commands at the same positions must give the same state and results on every member.

    More members are optional:

    - `expected_seconds(commands) -> float` is a rough time for applying them to the present state. With it, slow
      commands take turns with others (`window`), and cause no election (`slow_commands`).
    - `is_divisible = True` says that a batch has the same effect if `apply` gets it in parts. Then the applier may
      pause between two commands.
    - `is_quick(command) -> bool` tells the applier that it need not look at the clock after this command.
    - `term_began(version)` is called at the first entry of each leader, and when the cluster's version rises. It gets
      that version, and may change the state.
    - `version_restored(version)` gets the version in a snapshot, before `load`.
    - `freeze() -> FrozenState` must be quick. With it, a snapshot needs neither a child process nor a pause.
    - `load_first_state(pieces)` is like `load`, for founders that may begin with different states (`first_state`).
    - `digest() -> bytes | str | int` is equal for equal states. The members of `open_member` compare it, and
      verify it after `load`. Increment `digest_version`, which defaults to 1, when its definition changes.
    - `snapshot_tag() -> str` is appended to the version in a snapshot header, and `verify_snapshot(version)` gets that
      string after `load`. `open_member` supplies both, to store the digest.
    - `dump_bytes() -> int` is a quick estimate of a dump's size, rather too high. The member keeps room for it.
    - `adds_data(command) -> bool`: such commands are refused when space is short, so that deletions still have room.
    """

    def apply(self, commands: Sequence[Any], position: Position) -> Sequence[Any]:
        """Applies a batch of commands in order, and returns one result for each. A refusal is a result, too. A command
        is a msgpack value. Arrays are lists, and text is `str` with surrogateescape.

        The only exception is UnknownCommand, for a command of a newer program. Then this member stops."""

    def membership_changed(self, position: Position) -> None:
        """Called after each membership change. Some state machines count these, too, as in etcd."""

    def dump(self) -> Iterator[bytes]:
        """Yields the whole state as pieces of at most about 1 MiB. The caller applies no commands before the end of the
        iterator. Without `freeze`, a forked child process runs it, unless the `Runtime` has no `run_in_child`."""

    def load(self, pieces: Iterable[bytes]) -> None:
        """Replaces the whole state by the pieces from `dump`."""
