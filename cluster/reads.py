"""Linearizable reads (Raft thesis, section 6.4). One ReadIndex request, a *round*, answers all waiting reads.

A read waits for the next round. The round waits until a majority has confirmed the leader, and then until this member
has applied the entry at its index. A round may get lost with a message or a leader. Then its reads are repeated, which
is safe. But a round that times out may only be slow, so its repetition has no timeout: raft reports if it is lost.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple

from raft.messages import ReadState

ReadDone = Callable[[Exception | None], None]


class Reading:
    """`begun` is in seconds of the monotonic clock."""

    __slots__ = ("begun", "done")

    def __init__(self, done: ReadDone, begun: float) -> None:
        self.done = done
        self.begun = begun


class _Round(NamedTuple):
    sent: float
    readings: list[Reading]
    is_repetition: bool


class Reads:
    def __init__(self) -> None:
        self._waiting: list[Reading] = []
        self._dropped: list[Reading] = []
        self._rounds: dict[bytes, _Round] = {}
        self._confirmed: list[tuple[int, list[Reading]]] = []
        self._count = 0
        self._is_repetition_due = False

    def __len__(self) -> int:
        """The number of reads that wait for a round."""
        return len(self._waiting)

    def ask(self, done: ReadDone, now: float) -> None:
        self._waiting.append(Reading(done, now))

    def begin_round(self, now: float) -> bytes:
        """Starts a round for all waiting reads. Returns the context for the ReadIndex request."""
        self._count += 1
        context = self._count.to_bytes(8, "big")
        self._rounds[context] = _Round(now, self._waiting, self._is_repetition_due)
        self._waiting = []
        self._is_repetition_due = False
        return context

    def confirm(self, read_states: Iterable[ReadState]) -> None:
        for state in read_states:
            round_ = self._rounds.pop(state.context, None)
            if round_ is None:
                continue
            if state.index:
                self._confirmed.append((state.index, round_.readings))
            else:  # repeated later, because immediate repetitions could be dropped forever
                self._dropped.extend(round_.readings)

    def answer(self, applied_index: int) -> None:
        """Ends the reads whose index this member has applied."""
        ready = [readings for index, readings in self._confirmed if index <= applied_index]
        if not ready:
            return
        self._confirmed = [item for item in self._confirmed if item[0] > applied_index]
        for readings in ready:
            for reading in readings:
                reading.done(None)

    def ask_again(self, sent_before: float) -> None:
        """Makes the reads of dropped rounds, and of first rounds that were sent before this time, wait for a new round.
        Call this regularly."""
        self._waiting.extend(self._dropped)
        self._dropped.clear()
        for context, round_ in list(self._rounds.items()):
            if round_.sent < sent_before and not round_.is_repetition:
                self._waiting.extend(self._rounds.pop(context).readings)
                self._is_repetition_due = True

    def ask_new_leader(self) -> None:
        """Makes all unconfirmed reads wait for a new round."""
        for readings in [self._dropped, *[round_.readings for round_ in self._rounds.values()]]:
            self._waiting.extend(readings)
        self._dropped.clear()
        self._rounds.clear()

    def take_expired(self, begun_before: float) -> list[Reading]:
        """Removes and returns all reads that were requested before this time."""
        waiting = [self._waiting, self._dropped, *(round_.readings for round_ in self._rounds.values())]
        waiting += [readings for _, readings in self._confirmed]
        expired = []
        for readings in waiting:
            expired += [reading for reading in readings if reading.begun < begun_before]
            readings[:] = [reading for reading in readings if reading.begun >= begun_before]
        return expired
