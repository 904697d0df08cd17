"""Makes a `StateMachine` of a program's object, and tells its faults from those of the cluster."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Any, Final, Protocol

from cluster.process.logs import get_logger
from cluster.state_machine import DumpFailed, Position, UnknownCommand

log = get_logger(__name__)

SLOW_DUMP_SECONDS: Final = 0.5
"""Half of the default election timeout."""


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
        if getattr(machine, "freeze", None) is not None:
            self.freeze = partial(CheckedFrozenState, machine)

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
        began = time.monotonic()
        yield from _checked_pieces(self._machine.dump, f"{self._name}.dump")
        if (seconds := time.monotonic() - began) >= SLOW_DUMP_SECONDS and not hasattr(self, "freeze"):
            fields = {"state_machine": self._name, "seconds": round(seconds, 1)}
            log.warning("dump has blocked the event loop: add freeze to the state machine", extra={"fields": fields})

    def load(self, pieces: Iterable[bytes]) -> None:
        self._machine.load(pieces)

    load_first_state = load


class CheckedFrozenState:
    """The result of a program's `freeze`. It needs no `close`."""

    def __init__(self, machine: Any) -> None:
        self._name = f"{type(machine).__name__}.freeze"
        try:
            self._frozen = machine.freeze()
        except Exception as error:
            raise DumpFailed(f"{self._name} failed: {error!r}") from error

    def dump(self) -> Iterator[bytes]:
        return _checked_pieces(lambda: self._frozen.dump(), f"{self._name}().dump")

    def close(self) -> None:
        try:
            if close := getattr(self._frozen, "close", None):
                close()
        except Exception:  # otherwise, the member would wait forever for the end of this snapshot
            log.exception("%s().close failed", self._name)


def _checked_pieces(dump: Callable[[], Iterable[bytes]], name: str) -> Iterator[bytes]:
    """An OSError of the program must not look like one of the member's disk."""
    try:
        for piece in dump():
            if not isinstance(piece, bytes):
                raise TypeError(f"{name} must yield bytes, but gave {type(piece).__name__}")
            yield piece
    except Exception as error:
        raise DumpFailed(f"{name} failed: {error!r}") from error
