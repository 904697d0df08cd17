"""Makes a `StateMachine` of a program's object, and tells its faults from those of the cluster."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Protocol

from cluster.state_machine import Position, UnknownCommand


class ApplyFailed(Exception):
    """`apply` has raised the exception in `__cause__`. The state may have half of a command, so the member stops."""


class Replicable(Protocol):
    """A `StateMachine` whose `apply` may yield its results, and that needs no `membership_changed`."""

    def apply(self, commands: Sequence[Any], position: Position, /) -> Iterable[Any]: ...
    def dump(self) -> Iterable[bytes]: ...
    def load(self, pieces: Iterable[bytes], /) -> None: ...


class CheckedMachine:
    def __init__(self, machine: Replicable) -> None:
        for method in ("apply", "dump", "load"):
            if isinstance(machine, type) or not callable(getattr(machine, method, None)):
                raise TypeError(f"state_machine is {machine!r}: expected an instance with the method {method}")
        self._machine = machine
        self._name = type(machine).__name__

    def __getattr__(self, name: str) -> Any:
        """The optional members of a `StateMachine`."""
        return getattr(self._machine, name)

    def apply(self, commands: Sequence[Any], position: Position) -> Sequence[Any]:
        expected = len(commands)
        try:
            returned = self._machine.apply(commands, position)
            results = list(returned) if isinstance(returned, Iterable) else []
            if len(results) != expected:
                raise TypeError(f"it must yield one result for each command, but gave {len(results)} for {expected}")
        except UnknownCommand:
            raise
        except Exception as error:
            raise ApplyFailed(f"{self._name}.apply failed at log index {position.raft_index}: {error!r}") from error
        return results

    def membership_changed(self, position: Position) -> None:
        if observe := getattr(self._machine, "membership_changed", None):
            observe(position)

    def dump(self) -> Iterator[bytes]:
        for piece in self._machine.dump():
            if not isinstance(piece, bytes):
                raise TypeError(f"{self._name}.dump must yield bytes, but gave {type(piece).__name__}")
            yield piece

    def load(self, pieces: Iterable[bytes]) -> None:
        self._machine.load(pieces)
