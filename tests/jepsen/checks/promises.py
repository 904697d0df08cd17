"""The promises of watches in the v3 API, with the names that they have in etcd's own tests (tests/robustness/validate).

All watches together, and the answers to all writes, tell which events there were. Each watch must have got exactly
those of its keys, from the revision that it asked for to its last event. An event stays unknown if its write got no
answer, and it was compacted before a watch reached it.
"""

from __future__ import annotations

import bisect
import itertools
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from tests.jepsen.history import History, Operation
from tests.jepsen.verdict import PASSED, Verdict, violated

CHANGES = {"write": "PUT", "cas": "PUT", "delete": "DELETE"}


class _Event(NamedTuple):
    revision: int
    type: str
    key: str
    value: Any


def promises_kept(history: History, workload: str) -> Verdict:
    operations = history.of(workload)
    known = _Known()
    for operation in operations:
        if (verdict := known.learn(operation)) != PASSED:
            return verdict
    compacted = [operation for operation in history.operations if operation.f == "compact"]
    for watch in operations:
        if watch.f == "follow" and watch.outcome == "ok" and (broken := _broken_promise(watch, known, compacted)):
            return violated(broken, watch)
        if watch.error == "compacted" and not any(_reaches(one, watch, watch.asked["after"] + 1) for one in compacted):
            return violated("its revisions are gone without a compaction", watch)
    return PASSED


def _messages(watch: Operation) -> list[Any]:
    return list(watch.value["messages"]) if watch.f == "follow" and watch.outcome == "ok" else []


def _rows(watch: Operation) -> Iterator[Any]:
    """The events of all messages."""
    return itertools.chain(*(message for message in _messages(watch) if isinstance(message, list)))


def _event_of(change: Operation, revision: int) -> _Event:
    return _Event(revision, CHANGES[change.f], change.key, change.asked[1] if change.f == "cas" else change.asked)


def _has_key(watch: Operation, key: str) -> bool:
    return watch.key <= key < watch.asked["end"] if watch.asked["end"] else key == watch.key


class _Known:
    """All events, in the order of their revisions. No operation here changes two keys at once."""

    def __init__(self) -> None:
        self._events: dict[int, tuple[_Event, Operation]] = {}
        self._unanswered: list[Operation] = []
        self._watched: list[tuple[Operation, range]] = []

    def learn(self, operation: Operation) -> Verdict:
        """Two operations must not tell different things about one revision."""
        if operation.f in CHANGES and operation.outcome == "info":
            self._unanswered.append(operation)
        if rows := list(_rows(operation)):
            self._watched.append((operation, range(operation.asked["after"] + 1, rows[-1][0])))
        for event in self._shown(operation):
            known, source = self._events.setdefault(event.revision, (event, operation))
            if known != event:
                return violated(f"{list(known)} and {list(event)} differ", source, operation)
        return PASSED

    def _shown(self, operation: Operation) -> list[_Event]:
        if operation.f in CHANGES and operation.outcome == "ok":
            return [_event_of(operation, operation.fields["details"][0])]
        return [_Event(*row[:4]) for row in _rows(operation)]

    def of(self, watch: Operation) -> list[_Event]:
        events = (self._events[revision][0] for revision in sorted(self._events))
        return [event for event in events if _has_key(watch, event.key)]

    def possibly_before(self, key: str, revision: int, time: float) -> Iterator[_Event | None]:
        """The key's last known event before this revision, and each unknown one that may have followed it."""
        events = [event for event, _ in self._events.values() if event.key == key]
        last = max((event for event in events if event.revision < revision), default=None)
        yield last
        watched = (revisions for watch, revisions in self._watched if _has_key(watch, key))
        unseen = set(range(last.revision + 1 if last else 1, revision)).difference(self._events, *watched)
        changes = [one for one in self._unanswered if one.key == key and one.called < time]
        written = {event.value for event in events if event.type == "PUT"}  # each write has its own value
        possible = itertools.starmap(_event_of, itertools.product(changes, unseen))
        yield from (event for event in possible if event.value not in written)


def _broken_promise(watch: Operation, known: _Known, compacted: Sequence[Operation]) -> str:
    """Its name and an explanation, or an empty text."""
    after, events, rows = watch.asked["after"], known.of(watch), list(_rows(watch))
    revisions = [row[0] for row in rows]
    if revisions != sorted(revisions):
        return "Ordered: the revisions go back"
    if len(set(revisions)) < len(revisions):
        return "Unique: an event comes twice"
    if any(_Event(*row[:4]) not in events for row in rows):
        return "Filterable: an event of a key that it does not watch"
    if revisions and revisions[0] <= after:
        return "Resumable: an event from before its beginning"
    start = bisect.bisect(events, after, key=lambda event: event.revision)
    end = bisect.bisect(events, max(revisions, default=after), key=lambda event: event.revision)
    missing = {event.revision for event in events[start:end]} - set(revisions)
    if missing:
        return f"Reliable: it missed revision {min(missing)}"
    for row in rows:
        possible = known.possibly_before(row[2], row[0], watch.answered)
        if not any(_is_previous_right(row, previous, watch, compacted) for previous in possible):
            return f"PrevKV and IsCreate: revision {row[0]} has the wrong pair before it"
    return _broken_progress(watch)


def _is_previous_right(
    row: Sequence[Any], previous: _Event | None, watch: Operation, compacted: Sequence[Operation]
) -> bool:
    revision, type_, _, _, created, before = row
    last = previous if previous and previous.type == "PUT" else None
    if type_ == "PUT" and (created == revision) != (last is None):
        return False
    if before is None:
        return last is None or any(_reaches(one, watch, revision) for one in compacted)
    return last is not None and before == [last.revision, last.value]


def _reaches(compaction: Operation, watch: Operation, revision: int) -> bool:
    """Whether it may have removed the pair before this revision from the watch."""
    return compaction.called < watch.answered and compaction.asked >= revision


def _broken_progress(watch: Operation) -> str:
    """A number is a progress report: the client knows everything up to this revision."""
    reported = 0
    for message in _messages(watch):
        if isinstance(message, int):
            reported = max(reported, message)
        elif message[0][0] <= reported:
            return f"Bookmarkable: revision {message[0][0]} comes after the progress {reported}"
    return ""
