"""Makes a `StateMachine` of a program's object, and tells its faults from those of the cluster."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import closing
from typing import Any, Final, Protocol

from cluster.embedded import digests
from cluster.embedded.comparison import StateDiffers
from cluster.process.logs import get_logger
from cluster.state_machine import DumpFailed, Position, UnknownCommand

log = get_logger(__name__)

SLOW_DUMP_SECONDS: Final = 0.5
"""Half of the default election timeout."""

LAST_DUMP_SECONDS: Final = 1.0
"""The dump at a stop only saves time at the next start, so it may block the event loop only for this long."""


class ApplyFailed(Exception):
    """The state machine's `apply` raised the exception in `__cause__`.

    The member stops, because a command may have been partially applied.
    """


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
        self._dump_limit = math.inf
        self._is_in_doubt = False
        self._differs_from_snapshot = False
        self._digest_version = version = getattr(machine, "digest_version", digests.DEFAULT_VERSION)
        if type(version) is not int or version < 0:
            raise ValueError(f"{self._name}.digest_version is {version!r}: expected a non-negative integer")
        self._expected_dump_seconds = 0.0  # the time of the last `dump` or `load`
        self.has_digest = callable(getattr(machine, "digest", None))
        if getattr(machine, "freeze", None) is not None:
            self.freeze = self._freeze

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

    def limit_dumps(self, seconds: float, *, is_in_doubt: bool = False) -> None:
        """From now on, a slower `dump` raises DumpFailed. No timeout could end it, because it blocks the event loop.
        A state that is in doubt is neither dumped nor frozen."""
        self._dump_limit, self._is_in_doubt = seconds, is_in_doubt

    def _require_no_doubt(self) -> None:
        if self._differs_from_snapshot:  # a snapshot may become due before the member has stopped
            raise DumpFailed(f"{self._name}.load did not restore the snapshot")
        if self._is_in_doubt:
            raise DumpFailed(f"no comparison has confirmed {self._name}.digest, so the next start replays the log")

    def _freeze(self) -> CheckedFrozenState:
        self._require_no_doubt()
        return CheckedFrozenState(self._machine)

    def dump(self) -> Iterator[bytes]:
        self._require_no_doubt()
        self._enforce_dump_limit(self._expected_dump_seconds)
        began = time.monotonic()
        with closing(_checked_pieces(self._machine.dump, f"{self._name}.dump")) as pieces:
            for piece in pieces:
                self._enforce_dump_limit(time.monotonic() - began)
                yield piece
        self._expected_dump_seconds = seconds = time.monotonic() - began
        if not hasattr(self, "freeze"):
            self._warn_if_slow(seconds, "dump has blocked the event loop: add freeze to the state machine")

    def _enforce_dump_limit(self, seconds: float) -> None:
        if seconds > self._dump_limit:
            raise DumpFailed(f"{self._name}.dump is too slow for a stop, so the next start replays the log: add freeze")

    def _warn_if_slow(self, seconds: float, message: str) -> None:
        if seconds >= SLOW_DUMP_SECONDS:
            log.warning(message, extra={"fields": {"state_machine": self._name, "seconds": round(seconds, 1)}})

    def load(self, pieces: Iterable[bytes]) -> None:
        began = time.monotonic()
        self._machine.load(pieces)
        self._expected_dump_seconds = time.monotonic() - began

    load_first_state = load

    def digest_text(self) -> str | None:
        """The program's `digest`, for a comparison. None if it fails, which says nothing about the state."""
        began = time.monotonic()
        try:
            text = digests.encode(self.digest(), self._digest_version)
        except Exception:
            log.exception("%s.digest failed, so this member is not compared with the others", self._name)
            return None
        self._warn_if_slow(time.monotonic() - began, "digest has blocked the event loop: keep it up to date in apply")
        return text

    def snapshot_tag(self) -> str:
        """Return the current digest for a snapshot header, or an empty string if there is none."""
        digest = self.digest_text() if self.has_digest and not self._is_in_doubt else None
        return "" if digest is None else digests.to_tag(digest)

    def verify_snapshot(self, tags: str) -> None:
        """Raise StateDiffers unless `load` has restored the digest in the snapshot header. Comparing the members can't
        detect this fault, because they all run the same `load`."""
        saved = digests.from_tags(tags)
        if saved is None or not self.has_digest:
            return
        if digests.version_of(saved) != self._digest_version:
            fields = {"saved": digests.version_of(saved), "current": self._digest_version}
            log.info("digest_version has changed, so the snapshot is not verified", extra={"fields": fields})
        elif (loaded := self.digest_text()) != saved:
            self._differs_from_snapshot = True
            outcome = "fails" if loaded is None else f"returns {loaded}"
            raise StateDiffers(
                f"the snapshot was saved with digest {saved}, but after load, {self._name}.digest {outcome}. Nothing"
                " was overwritten: fix load and restart. If the digest has changed on purpose, set"
                f" {self._name}.digest_version = {self._digest_version + 1}"
            )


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


def _checked_pieces(dump: Callable[[], Iterable[bytes]], name: str) -> Generator[bytes, None, None]:
    """An OSError of the program must not look like one of the member's disk."""
    try:
        for piece in dump():
            if not isinstance(piece, bytes):
                raise TypeError(f"{name} must yield bytes, but gave {type(piece).__name__}")
            yield piece
    except Exception as error:
        raise DumpFailed(f"{name} failed: {error!r}") from error
