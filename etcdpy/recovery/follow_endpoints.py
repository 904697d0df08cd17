"""Decides which of its endpoints `snapshot follow` listens to.

An address may pass to another cluster, and a member may return empty. If the backup moved to whichever endpoint
responds, one restart of the real cluster would fill it with foreign keys. So it stays with its history, and skips the
other endpoints. It leaves only if none has that history, and a majority of all has the same other one. For example,
with one foreign endpoint and two that are down, it waits.
"""

from __future__ import annotations

import threading
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Sequence
from contextlib import closing, suppress
from typing import Final, NamedTuple, TypeVar

from cluster.committed_log import Cursor
from etcdpy.recovery.archive.feed import Batch, Feed, FeedError
from etcdpy.recovery.save import REFUSED, CannotSave
from etcdpy.server.member.log_feed import COMPACTED, OTHER_HISTORY

PROBE_SECONDS: Final = 3.0
_NOWHERE: Final = Cursor(0, 0, 0, 0)
"""No log has it, so a member responds with only the id of its history."""

Result = TypeVar("Result")


class NoMember(Exception):
    """A request has failed at all endpoints."""

    def __init__(self, errors: dict[Feed, FeedError]) -> None:
        super().__init__("; ".join(sorted(map(str, errors.values()))))
        self._statuses = {feed: error.status for feed, error in errors.items()}

    def with_status(self, *statuses: int) -> list[Feed]:
        return [feed for feed, status in self._statuses.items() if status in statuses]


class Source(NamedTuple):
    """Where a new timeline gets its base. `gap` is the reason for it. `cursor` is one that these members can verify."""

    feeds: list[Feed]
    history: int
    gap: str = ""
    is_other_history: bool = False
    cursor: Cursor | None = None


def ask(feeds: deque[Feed], request: Callable[[Feed], Result]) -> Result:
    """Tries each member. The one that responds stays the first. Raises NoMember."""
    errors = {}
    for _ in range(len(feeds)):
        try:
            return request(feeds[0])
        except FeedError as error:
            errors[feeds[0]] = error.with_traceback(None)
            feeds.rotate(-1)
    raise NoMember(errors)


class Endpoints:
    """`feeds` begins with the one in use. `foreign` has the other history of each URL that is skipped."""

    def __init__(self, feeds: Sequence[Feed], tell: Callable[[str], object]) -> None:
        self.feeds = deque({feed.endpoint.url: feed for feed in feeds}.values())  # a repeated one has no second vote
        self.foreign: dict[str, int] = {}
        self._probes = [feed.copy() for feed in self.feeds] if len(self.feeds) > 1 else []
        self._tell = tell
        self._history = 0
        self._has_followed = False

    def use(self, urls: Sequence[str]) -> bool:
        """Replace the endpoints, and keep the connections of those that remain. Returns whether they have changed."""
        known = {feed.endpoint.url: feed for feed in self.feeds}
        if not urls or known.keys() == set(urls):
            return False
        added = [self.feeds[0].copy(url) for url in dict.fromkeys(urls) if url not in known]
        for url in known.keys() - set(urls):
            known.pop(url).close()
        self.feeds = deque([*known.values(), *added])
        self._probes = [feed.copy() for feed in self.feeds] if len(self.feeds) > 1 else []
        self.foreign = {url: history for url, history in self.foreign.copy().items() if url in known}
        return True

    def first_source(self) -> Source:
        """For an empty folder: the history of most endpoints. Raises NoMember."""
        try:
            ask(self.feeds, lambda feed: feed.entries(_NOWHERE, 0))
        except NoMember as failure:
            if not (feeds := _largest_group(failure.with_status(OTHER_HISTORY))):
                raise
            return Source(feeds, feeds[0].history)
        raise CannotSave(f"{self.feeds[0].endpoint.url}: the response is not from etcdpy")

    def entries(self, after: Cursor, history: int) -> Batch | Source:
        """The next entries, or if the log can't be continued, the source of a new timeline. Raises NoMember."""
        self._history = history
        try:
            return ask(self.feeds, lambda feed: self._entries_of(feed, after))
        except NoMember as failure:
            if feeds := failure.with_status(COMPACTED):
                return Source(feeds, history, "no member has the missed entries any more")
            if not self._is_majority(feeds := _largest_group(failure.with_status(OTHER_HISTORY))):
                raise
        gap = f"{len(feeds)} of {len(self.feeds)} endpoints have another history now, so a restore will ask for one"
        return Source(feeds, feeds[0].history, gap, is_other_history=True)

    def raise_if_final(self, failure: NoMember) -> None:
        """Raises CannotSave if no retry can help. A single refusal may be from a foreign cluster with other users."""
        refusing = failure.with_status(*REFUSED)
        if self._is_majority(refusing) or (refusing and not self._has_followed):
            raise CannotSave(str(failure)) from None
        if len(failure.with_status(404)) == len(self.feeds):
            raise CannotSave(f"{failure}. `snapshot follow` needs members with etcdpy 0.5 or later") from None

    def probe_until(self, stopped: threading.Event) -> None:
        """Finds foreign endpoints before the backup needs them. It runs in a thread, because an endpoint may hang."""
        while not stopped.wait(PROBE_SECONDS):
            for probe in self._probes if self._history else ():
                own = found = self._history
                with closing(probe), suppress(FeedError):
                    found = _history_of(probe)
                is_branch = self.foreign.get(probe.endpoint.url) == found == own  # only a cursor can clear that
                if own == self._history and not is_branch and probe in self._probes:
                    self._record(probe, is_foreign=found != own)

    def forget_foreign(self) -> None:
        """Call it when the backup has moved to another history."""
        self._history, self.foreign = 0, {}

    def _entries_of(self, feed: Feed, after: Cursor) -> Batch:
        try:
            batch = feed.entries(after, self._history)
        except FeedError as error:
            self._record(feed, is_foreign=error.status == OTHER_HISTORY)
            raise
        self._record(feed, is_foreign=False)
        self._has_followed = True
        return batch

    def _record(self, feed: Feed, *, is_foreign: bool) -> None:
        url = feed.endpoint.url
        if not is_foreign:
            self.foreign.pop(url, None)
        elif self.foreign.get(url) != feed.history:
            self.foreign[url] = feed.history
            name = f" ({feed.history:016x})" if feed.history else ""
            self._tell(f"Warning: skipping {url}: it has another history{name} than the backup")

    def _is_majority(self, feeds: list[Feed]) -> bool:
        return 2 * len(feeds) > len(self.feeds)


def _history_of(feed: Feed) -> int:
    try:
        feed.entries(_NOWHERE, 0)
    except FeedError as error:
        if error.status != OTHER_HISTORY:
            raise
    return feed.history


def _largest_group(feeds: Iterable[Feed]) -> list[Feed]:
    """Those with the most common history, and in a tie, with the first one."""
    groups = defaultdict(list)
    for feed in feeds:
        groups[feed.history].append(feed)
    return max(groups.values(), key=len, default=[])
