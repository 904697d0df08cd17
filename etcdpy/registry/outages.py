"""Keeps the entries in a reader's copy that expired only because the cluster was away.

Nobody can refresh an entry during an outage, but its TTL runs on. So a cluster that was stopped for 70 s begins by
expiring all entries, before their writers are back. The store can't help that: it is what a v2 TTL means, also in etcd.

The rule is the one that etcd has for v3 leases: **after an outage, each entry has its whole TTL again.** A reader holds
back an earlier expiry until then. Usually the writer replaces the entry within seconds, and the view never changes.
A deletion is never held back. Nor is the expiry of an entry that was refreshed after the outage: it comes later.

A reader can't tell an outage from its own loss of contact, and takes both for one. The store's history tells it which
of the entries that went meanwhile were deleted. A new reader finds the expired entries themselves there."""

from __future__ import annotations

import heapq
import json
from collections.abc import Collection, Iterable
from contextlib import closing, suppress
from dataclasses import replace
from datetime import UTC, datetime
from math import inf
from typing import Any, Final, NamedTuple

from etcdpy.base.golang.duration import parse_duration
from etcdpy.client.errors import ClientClosed, EtcdError, HistoryCleared, from_body
from etcdpy.client.flow import Flow, Receive, now
from etcdpy.client.http import ConnectionFailed, Request
from etcdpy.client.keys import path_of
from etcdpy.client.recipes.keeping import REFRESHES_PER_TTL
from etcdpy.client.session import Session
from etcdpy.client.values import Event, Node, Resync, read_event
from etcdpy.client.watching import REMOVALS, read_rest

UNKNOWN_TTL: Final = 10
"""A key tells only how long it has left. So this stands for the TTL of an entry that a reader first sees after an
outage. It is enough for our writers, and less than the default TTLs."""

LATE_SECONDS: Final = 2
"""A working cluster expires a key within half a second. An event shows a delay as a negative TTL."""

HISTORY: Final = 1_000
"""The number of changes that etcd remembers."""

OLD_EVENT_SECONDS: Final = 0.25
"""A member sends old events at once. After this silence, it has no more."""


class _Outage(NamedTuple):
    seconds: float
    ended_at: float


class _Election(NamedTuple):
    ago: float = inf
    cluster_time: float = -inf
    """The present one, in seconds since the Unix epoch."""


class Grace:
    """Filters the changes of one directory, for `Following`. The view has all its entries, also the held ones."""

    def __init__(self, session: Session, directory: str) -> None:
        self._session = session
        self._directory = directory
        self._entries: dict[str, Node] = {}
        """The files with a TTL. Each has the longest TTL that was seen since its last write."""
        self._held: dict[str, float] = {}
        """The entries that the store no longer has, each with the time at which it goes."""
        self._ends: list[tuple[float, str]] = []
        """The same as a heap. It may have outdated items."""
        self._outages: list[_Outage] = []
        self._index: int | None = None
        """Of the last change. None before the first copy."""

    @property
    def due_at(self) -> float:
        """When the next held entry goes."""
        return self._next_end()[0]

    def note_outage(self, seconds: float, ago: float = 0.0) -> None:
        """An earlier outage still matters if it was longer, because it then counts for more entries."""
        self._outages = [*(one for one in self._outages if one.seconds > seconds), _Outage(seconds, now() - ago)]

    def next_expiry(self) -> Event:
        """Call it when the copy is known to be current at `due_at`. Before that, the cluster may be away again."""
        return Event("expire", Node(self._next_end()[1]))

    def admits(self, event: Event) -> bool:
        """False if the event is held back."""
        key = event.node.key
        self._index = max(self._index or 0, event.index)
        if event.action == "expire" and self._hold(key):
            return False
        if event.node.dir and event.action in REMOVALS:
            self._forget([one for one in self._entries if _is_below(one, key)])
        self._forget([key])
        if event.node.value is not None and event.node.ttl is not None and event.action not in REMOVALS:
            self._entries[key] = Node(key, event.node.value, ttl=event.node.ttl)
        return True

    def complete(self, present: Resync, *, has_waited: bool) -> Flow[Resync]:
        """Adds the held entries to a read of the directory. `has_waited` tells whether the cluster was unreachable."""
        files = {file.key: file for file in present.node.files()} if present.node else {}
        if self._index is None:
            yield from self._find_outage(files, present.index, has_waited)
        elif missing := [key for key in self._entries.keys() - files.keys() if self._end_of(key) > now()]:
            events = yield from _history(self._session, self._directory, self._index, present.index)
            self._forget(_deleted(missing, events))
        self._index = present.index
        self._forget([key for key in self._entries.keys() - files.keys() if not self._hold(key)])
        for key, file in files.items():
            known = self._entries.get(key)
            self._forget([key])
            if file.ttl is not None:
                ttl = max(file.ttl, known.ttl or 0) if known else file.ttl
                self._entries[key] = Node(key, file.value, ttl=ttl)
        if not self._held:
            return present
        nodes = (*files.values(), *(self._entries[key] for key in self._held))
        return Resync(Node(self._directory, dir=True, nodes=nodes), present.index)

    def _find_outage(self, files: dict[str, Node], index: int, has_waited: bool) -> Flow[None]:
        """For the first copy: a host that boots with the cluster has seen nothing of the outage."""
        is_over_now = has_waited or any(map(_is_late, files.values()))
        election = yield from _last_election(self._session)
        ago = 0.0 if is_over_now else election.ago
        if ago >= UNKNOWN_TTL:
            return
        events = yield from _history(self._session, self._directory, max(index - HISTORY, 0), index)
        expired = [one.previous for one in expired_by_outage(events, election.cluster_time) if one.previous]
        if expired or is_over_now:
            self.note_outage(inf, ago)
            written = {one.node.key: one.node.ttl for one in events if (one.node.ttl or 0) > 0}
            for file in (*expired, *files.values()):
                if file.ttl is not None and _is_visible(file.key, self._directory):
                    self._entries[file.key] = replace(file, ttl=written.get(file.key, UNKNOWN_TTL))

    def _next_end(self) -> tuple[float, str]:
        while self._ends and self._held.get(self._ends[0][1]) != self._ends[0][0]:
            heapq.heappop(self._ends)
        return self._ends[0] if self._ends else (inf, "")

    def _end_of(self, key: str) -> float:
        """An outage that is shorter than the time between two refreshes costs no living entry its life."""
        ttl = self._entries[key].ttl or 0
        ends = (one.ended_at + ttl for one in self._outages if one.seconds >= ttl / REFRESHES_PER_TTL)
        return max(ends, default=-inf)

    def _hold(self, key: str) -> bool:
        end = self._end_of(key) if key in self._entries else -inf
        if end <= now():
            return False
        self._held[key] = end
        heapq.heappush(self._ends, (end, key))
        return True

    def _forget(self, keys: Iterable[str]) -> None:
        for key in keys:
            self._entries.pop(key, None)
            self._held.pop(key, None)


def expired_by_outage(events: Iterable[Event], cluster_time: float) -> list[Event]:
    """The expiries of files at the end of the last outage and since, unless the key was written again. Only recent ones
    count, because the history of a quiet store may reach back to an outage of last week."""
    last: dict[str, Event] = {}
    ended_at = -inf
    for event in events:
        if event.node.dir and event.action in REMOVALS:
            last = {key: one for key, one in last.items() if not _is_below(key, event.node.key)}
        last.pop(event.node.key, None)
        if event.action == "expire" and event.previous and not event.node.dir:
            last[event.node.key] = event
            if _is_late(event.previous):
                ended_at = expired_at(event)
    since = max(ended_at - LATE_SECONDS, cluster_time - UNKNOWN_TTL)
    return [one for one in last.values() if ended_at > -inf and expired_at(one) >= since]


def awaited_by_member(history: Iterable[Any], cluster_time: float) -> list[Any]:
    """The nodes of the same expiries, for the web UI. It has the events as its member's store keeps them."""
    events = (Event(one.action, _as_sent(one.node), one.prev_node and _as_sent(one.prev_node)) for one in history)
    return [one.previous for one in expired_by_outage(events, cluster_time)]


def _as_sent(stored: Any) -> Node:
    expiration = None if stored.expiration_ns is None else datetime.fromtimestamp(stored.expiration_ns / 1e9, UTC)
    return Node(stored.key, stored.value, stored.dir, ttl=stored.ttl, expiration=expiration)


def expired_at(expiry: Event) -> float:
    """In the cluster's time, to a second."""
    node = expiry.previous
    return node.expiration.timestamp() - (node.ttl or 0) if node and node.expiration else -inf


def _is_late(node: Node) -> bool:
    return node.ttl is not None and node.ttl <= -LATE_SECONDS


def _is_below(key: str, directory: str) -> bool:
    return key.startswith(f"{directory.rstrip('/')}/")


def _is_visible(key: str, directory: str) -> bool:
    """etcd's history also shows hidden keys."""
    return _is_below(key, directory) and "/_" not in key.removeprefix(directory.rstrip("/"))


def _deleted(keys: Collection[str], events: Iterable[Event]) -> list[str]:
    """The keys whose last removal was not their own expiry."""
    deleted: dict[str, bool] = {}
    for event in (one for one in events if one.action in REMOVALS):
        if event.node.dir:
            deleted |= {key: True for key in keys if _is_below(key, event.node.key)}
        else:
            deleted[event.node.key] = event.action != "expire"
    return [key for key in keys if deleted.get(key)]


def _last_election(session: Session) -> Flow[_Election]:
    """`ago` is infinite if it is unknown, or if no key has expired anyway. This spares most new readers the history."""
    election = _Election()
    try:
        leader = (yield from session.ask_json(Request("GET", "/v2/stats/self")))["leaderInfo"]
        seconds = parse_duration(leader["uptime"])
        election = _Election(inf, datetime.fromisoformat(leader["startTime"]).timestamp() + seconds)
        if seconds < UNKNOWN_TTL and (yield from session.ask_json(Request("GET", "/v2/stats/store")))["expireCount"]:
            return election._replace(ago=seconds)
    except ClientClosed:
        raise
    except (EtcdError, LookupError, TypeError, ValueError):
        pass
    return election


def _history(session: Session, directory: str, after: int, until: int) -> Flow[list[Event]]:
    """The events between these indexes, as far as a member still has them and sends them."""
    events: list[Event] = []
    is_first = True
    with suppress(ConnectionFailed):
        while after < until:
            try:
                # etcd sends only one old event on a stream. So later streams don't wait for a second one.
                found = yield from _old_events(session, directory, after, until if is_first else after + 1)
            except HistoryCleared as error:  # with a margin, because the history moves on meanwhile
                after = max(after, error.index - HISTORY) + HISTORY // 20
                continue
            except ClientClosed:
                raise
            except EtcdError:
                break
            if not found:
                break
            events += [one for one in found if one.index <= until]
            after, is_first = found[-1].index, False
    return events


def _old_events(session: Session, directory: str, after: int, until: int) -> Flow[list[Event]]:
    request = Request("GET", f"{path_of(directory)}?wait=true&waitIndex={after + 1}&recursive=true&stream=true")
    events: list[Event] = []
    with closing((yield from session.open(request))) as stream:
        if stream.answer.status != 200:
            raise from_body(stream.answer.status, (yield from read_rest(stream)))
        while (not events or events[-1].index < until) and (line := (yield Receive(stream, OLD_EVENT_SECONDS))):
            fields = json.loads(line)
            if "node" not in fields:
                raise from_body(stream.answer.status, fields)
            events.append(read_event(fields))
    return [one for one in events if one.index > after]
