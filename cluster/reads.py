"""Linearizable reads (Raft thesis, section 6.4). One ReadIndex request, a *round*, answers all waiting reads.

A read waits for the next round. The round waits until a majority has confirmed the leader, and then until this member
has applied the entry at its index. A round may get lost with a message, or may only be slow. So after a timeout,
another round begins, and the first one stays open. A confirmation also counts for all earlier rounds, because their
reads arrived before it was requested.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple

from cluster.errors import Cancelled
from raft.messages import ReadState

ReadDone = Callable[[Exception | None], None]


def _ignore(failure: Exception | None) -> None:
    pass


class Reading:
    """`begun` is in seconds of the monotonic clock."""

    __slots__ = ("_done", "begun")

    def __init__(self, done: ReadDone, begun: float) -> None:
        self._done = done
        self.begun = begun

    def done(self, failure: Exception | None) -> None:
        """Only the first call counts."""
        done, self._done = self._done, _ignore
        done(failure)

    def cancel(self) -> None:
        """Frees what the callback holds, and ends the read with `Cancelled`. The next tick removes the rest."""
        if self._done is not _ignore:
            self.begun = float("-inf")
            self.done(Cancelled())


class _Round(NamedTuple):
    sent: float
    readings: list[Reading]


class Reads:
    """For metrics, `slow_rounds` counts the repetitions after a timeout, and the ticks at which reads have expired.
    `failed_rounds` counts the rounds that were dropped, or lost with their leader."""

    def __init__(self) -> None:
        self.slow_rounds = 0
        self.failed_rounds = 0
        self._waiting: list[Reading] = []
        self._dropped: list[Reading] = []
        self._rounds: dict[bytes, _Round] = {}
        self._confirmed: list[tuple[int, list[Reading]]] = []
        self._count = 0
        self._is_repetition_due = False

    def __len__(self) -> int:
        """The number of reads that wait for a round."""
        return len(self._waiting)

    @property
    def is_round_due(self) -> bool:
        return bool(self._waiting) or self._is_repetition_due

    def ask(self, done: ReadDone, now: float) -> Reading:
        reading = Reading(done, now)
        self._waiting.append(reading)
        return reading

    def begin_round(self, now: float) -> bytes:
        """Starts a round for all waiting reads. Returns the context for the ReadIndex request."""
        self._count += 1
        if self._is_repetition_due:
            self.slow_rounds += 1
        context = self._count.to_bytes(8, "big")
        self._rounds[context] = _Round(now, self._waiting)
        self._waiting = []
        self._is_repetition_due = False
        return context

    def confirm(self, read_states: Iterable[ReadState]) -> None:
        for state in read_states:
            if state.context not in self._rounds:
                continue
            if state.index:
                for context in [context for context in self._rounds if context <= state.context]:
                    self._confirmed.append((state.index, self._rounds.pop(context).readings))
            else:  # repeated later, because immediate repetitions could be dropped forever
                self.failed_rounds += 1
                self._dropped.extend(self._rounds.pop(state.context).readings)

    def answer(self, applied_index: int) -> None:
        """Ends the reads whose index this member has applied."""
        if not self._confirmed:
            return
        ready = [readings for index, readings in self._confirmed if index <= applied_index]
        if not ready:
            return
        self._confirmed = [item for item in self._confirmed if item[0] > applied_index]
        for readings in ready:
            for reading in readings:
                reading.done(None)

    def ask_again(self, sent_before: float) -> None:
        """Makes the reads of dropped rounds wait for a new round. One is also due if reads are unconfirmed, and the
        newest round was sent before this time. Call this regularly."""
        self._waiting.extend(self._dropped)
        self._dropped.clear()
        rounds = list(self._rounds.values())
        self._is_repetition_due = any(round_.readings for round_ in rounds) and rounds[-1].sent < sent_before

    def ask_new_leader(self) -> None:
        """Makes all unconfirmed reads wait for a new round."""
        for readings in [self._dropped, *[round_.readings for round_ in self._rounds.values()]]:
            self._waiting.extend(readings)
        self._dropped.clear()
        self.failed_rounds += len(self._rounds)
        self._rounds.clear()

    def take_expired(self, begun_before: float) -> list[Reading]:
        """Removes and returns all reads that were requested before this time."""
        waiting = [self._waiting, self._dropped, *(round_.readings for round_ in self._rounds.values())]
        waiting += [readings for _, readings in self._confirmed]
        expired = []
        for readings in waiting:
            expired += [reading for reading in readings if reading.begun < begun_before]
            readings[:] = [reading for reading in readings if reading.begun >= begun_before]
        if expired and any(reading.begun > float("-inf") for reading in expired):  # not only cancelled ones
            self.slow_rounds += 1
        return expired
