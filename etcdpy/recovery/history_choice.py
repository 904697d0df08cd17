"""Finds the history that a restore or a revert means, or asks the user.

The newest history of a folder need not be the wanted one. For example, a member returns without its volume, and
`follow` saves its empty store. A restore of "everything" would then succeed without a key. So with several histories,
the user names one, or a moment at which only one existed. A copy that has lost the end of a history doesn't show how
long that existed, so all later moments need the name.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from etcdpy.recovery.archive.folder import Survey
from etcdpy.recovery.archive.timeline import Mark
from etcdpy.recovery.moments import show
from etcdpy.recovery.snapshot_file import InvalidSnapshot


class Until(NamedTuple):
    """Has at most one of `time`, which includes its changes, and `revision`, which includes all up to the next one.
    `history` is a name in `Survey.histories`."""

    time: int | None = None
    revision: int | None = None
    history: str | None = None


THE_END: Final = Until()


class HistoryNeeded(InvalidSnapshot):
    """The user must choose. `histories` has a description for each name."""

    def __init__(self, reason: str, histories: dict[str, str]) -> None:
        self.reason = reason
        self.histories = histories
        super().__init__(self.with_commands("--history {}".format))

    def with_commands(self, command_for: Callable[[str], str]) -> str:
        lines = [f"history {name}: {text}\n    {command_for(name)}" for name, text in self.histories.items()]
        return "\n".join([f"{self.reason}. Choose one:", *lines])


class _Period(NamedTuple):
    begin: int
    end: int

    def overlaps(self, other: _Period) -> bool:
        return self.begin <= other.end and other.begin <= self.end


def choose(survey: Survey, until: Until, describe_keys: Callable[[Survey], str]) -> Survey:
    """Returns the part of the folder with one history. Raises HistoryNeeded."""
    parts = {name: survey.only(timelines) for name, timelines in survey.histories.items()}
    unreadable = [one.path for one in survey.timelines if one.is_unreadable]
    if until == THE_END and unreadable and survey.reaches_end:
        reason = f"{unreadable[0]} is too damaged to be read, and may be another history"
    elif until.history is None:
        found = list(parts.values()) if len(parts) == 1 else _candidates(list(parts.values()), until)
        if len(found) == 1:
            return found[0]
        reason = f"{survey.folder} has several histories"
    elif until.history in parts:
        return parts[until.history]
    else:
        reason = f"--history {until.history!r}: {survey.folder} has no such history"
    raise HistoryNeeded(reason, {name: _describe(part, describe_keys(part)) for name, part in parts.items()})


def _candidates(parts: list[Survey], until: Until) -> list[Survey]:
    """The histories that have the moment, and those that may have existed then."""
    moments = {part: moment for part in parts if (moment := _moment_in(part, until))}
    if len(moments) != 1:
        return list(moments)
    [moment] = moments.values()
    begun = [part for part in parts if _recorded(part).begin <= moment.end]
    return [part for part in begun if _recorded(part).overlaps(moment) or _may_lack_its_end(part, parts)]


def _moment_in(part: Survey, until: Until) -> _Period | None:
    """The time of a revision is between those of the marks around it."""
    if until.time is not None:
        moment = _Period(until.time, until.time)
        return moment if _recorded(part).overlaps(moment) else None
    marks, revision = _marks(part), until.revision
    if revision is None or not min(one.revision for one in marks) <= revision <= max(one.revision for one in marks):
        return None
    before = [mark for mark in marks if mark.revision <= revision][-1]
    return _period_of([before, next((mark for mark in marks if mark.revision > revision), before)])


def _may_lack_its_end(part: Survey, parts: list[Survey]) -> bool:
    """Files without an id don't show that. But a history that ran beside another one was not replaced by it."""
    if not part.reaches_end or part.lacks_last_files:
        return True
    ran_beside = any(other is not part and _recorded(other).overlaps(_recorded(part)) for other in parts)
    return ran_beside and not part.timelines[-1].label.history


def _marks(part: Survey) -> list[Mark]:
    return [mark for timeline in part.timelines for mark in timeline.marks]


def _recorded(part: Survey) -> _Period:
    return _period_of(_marks(part))


def _period_of(marks: Iterable[Mark]) -> _Period:
    times = [mark.time for mark in marks]
    return _Period(min(times), max(times))


def _describe(part: Survey, keys: str) -> str:
    marks, (begin, end) = _marks(part), _recorded(part)
    revisions = f"revisions {marks[0].revision} to {marks[-1].revision}"
    return f"{show(begin)} to {show(end)}, {keys}, {revisions}, cluster {marks[0].cursor.cluster_id:x}"
