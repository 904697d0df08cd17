"""A watch that survives lost connections, changes of the leader and restarts of members, without gaps or repetitions.

The watch keeps the index of the last delivered event. Each new stream begins after this index, on any member that
answers, and older events are ignored. If the history of the members is too short, the caller gets a `Resync`.

**Silence.** A dead connection may look like an idle one. So after `SILENCE_SECONDS` without an event, the watch opens a
new stream from the same index and closes the old one. On a busy cluster, the history may be too short for this. Then
the watch reads the key, and delivers a `Resync` unless it knows that nothing has changed."""

from __future__ import annotations

import json
from typing import Any, Final

from etcdpy.client.errors import EtcdError, HistoryCleared, KeyNotFound, Unavailable, from_body
from etcdpy.client.flow import Flow, Receive, Sleep, Stream, now
from etcdpy.client.http import ConnectionFailed, Request
from etcdpy.client.keys import get, path_of
from etcdpy.client.session import Session
from etcdpy.client.values import Event, Node, Resync, read_event
from etcdpy.client.witness import Witness

REMOVALS: Final = ("delete", "expire", "compareAndDelete")
SILENCE_SECONDS: Final = 15.0
NEXT_SECONDS: Final = 0.1
"""After an old event, the server sends the next old one immediately, if there is one."""

RETRY_SECONDS: Final = 0.25
SHORTEST_REQUEST_SECONDS: Final = 1.0
"""A request gets this time even if the watch's timeout is shorter. It doubles after each failure in a row."""

SAFE_EVENTS: Final = 300
"""After this number of changes on the cluster, a quiet watch remembers its keys, before the history is too short."""

Contents = dict[str, tuple[int, int, str | None]]
"""For each key its indexes and its value. The modified index is 0 for a key with a TTL, because refreshes change it."""


class Watching:
    """One watch. `next` is a flow that returns the next event."""

    def __init__(
        self, session: Session, key: str, *, recursive: bool, after: int | None, timeout: float | None = None
    ) -> None:
        if timeout is not None and (isinstance(timeout, bool) or not timeout >= 0):
            raise ValueError(f"timeout {timeout!r}: expected a number of seconds, or None")
        if after is not None and (isinstance(after, bool) or not isinstance(after, int) or after < 0):
            raise ValueError(f"after {after!r}: expected an index")
        self._session = session
        self._key = key
        self._path = path_of(key)
        self._names = key.strip("/").split("/") if key.strip("/") else []
        self._recursive = recursive
        self._after = -1 if after is None else after
        self._newest = after or 0
        """The largest index that the cluster has shown to this watch or to its caller."""
        self.stream: Stream | None = None
        self._is_in_the_past = False
        self._was_cut_short = False
        self._timeout = float("inf") if timeout is None else timeout
        self._deadline = float("inf")
        self._shortest_request = SHORTEST_REQUEST_SECONDS
        self._silence = 0.0
        """For how long earlier calls of `next` have waited for a line of this stream."""
        self._state: Contents | None = None
        """The watched keys after the last event, if they are known."""
        self._witness = Witness(session)
        self._was_interrupted = False
        self.error: EtcdError | None = None

    def begin(self) -> Flow[None]:
        """Finds the first index, unless the caller gave it."""
        if self._after < 0:
            node, self._after = yield from self._read(recursive=False)
            self._newest = self._after
            self._witness.choose(node, self._recursive)
            self._state = None if self._recursive else _contents(node, recursive=False)

    def next(self) -> Flow[Event | Resync]:
        """Raises only permanent errors, such as PermissionDenied. After TimeoutError, it can be called again."""
        yield from self.begin()
        self._deadline = now() + self._timeout
        while True:
            try:
                stream = self.stream
                found = yield from (self._open() if stream is None else self._receive(stream))
            except (ConnectionFailed, Unavailable) as error:
                self.close()
                self._was_interrupted = True
                interrupted = Unavailable(f"the watch was interrupted: {error}", reasons={})
                self.error = error if isinstance(error, Unavailable) else interrupted
                self._shortest_request = min(2 * self._shortest_request, self._session.timeout)
                yield from self._session.manager.back_off(RETRY_SECONDS, self._deadline)
                if not self._seconds_left:
                    raise self._timed_out() from None
            else:
                self._shortest_request, self.error = SHORTEST_REQUEST_SECONDS, None
                if found is not None:
                    return found

    @property
    def _seconds_left(self) -> float:
        return max(self._deadline - now(), 0.0)

    @property
    def _request_timeout(self) -> float:
        return min(max(self._seconds_left, self._shortest_request), self._session.timeout)

    def _timed_out(self) -> TimeoutError:
        return TimeoutError(f"no change of {self._key} arrived within {self._timeout} s")

    def restart(self, read: Flow[Node] | None = None) -> Flow[Resync]:
        """Reads the key, if necessary with another flow. `next` goes on after this.

        The stream begins before the read. If it began afterwards, the history could be too short for it: a thousand
        refreshes of other keys may take less time than one read of a large directory."""
        self.close()
        stream = yield from self._session.open(self._request(""))
        try:
            if stream.answer.status != 200:
                raise from_body(stream.answer.status, (yield from read_rest(stream)))
            node, index = yield from self._read(recursive=self._recursive, read=read)
        except BaseException:
            stream.close()
            raise
        self.stream, self._is_in_the_past = stream, False
        self._after = self._newest = index
        self._state, self._was_interrupted = None, False
        self._witness.choose(node, self._recursive)
        return Resync(node, index)

    def close(self) -> None:
        """Closes the connection. `next` would open another one."""
        if self.stream is not None:
            self.stream.close()
            self.stream = None

    def _receive(self, stream: Stream) -> Flow[Event | Resync | None]:
        patience = NEXT_SECONDS if self._is_in_the_past else max(SILENCE_SECONDS - self._silence, 0.0)
        seconds = patience if self._is_in_the_past else min(patience, self._seconds_left)
        line = yield Receive(stream, seconds)
        if line is None and seconds < patience:
            self._silence += max(seconds, 0.001)  # no wait of a socket is shorter
            raise self._timed_out()
        self._silence = 0.0
        if line:
            return self._accept(stream, json.loads(line))
        if line is None and self._is_in_the_past:
            self._was_cut_short = True  # or there are no more events: the next stream shows it
        elif line is None:
            return (yield from self._replace(stream))
        else:
            self._was_interrupted = not self._session.has_short_streams
        self.close()
        return None

    def _accept(self, stream: Stream, fields: dict[str, Any]) -> Event | None:
        """Returns the event, or None if it was delivered before or is about another key."""
        if "node" not in fields:
            raise from_body(stream.answer.status, fields)
        event = read_event(fields)
        self._is_in_the_past = event.index <= stream.answer.store_index
        if self._is_in_the_past and self._was_cut_short:
            self._session.has_short_streams = True
        self._was_cut_short = False
        if event.index <= self._after:
            return None
        self._after = self._newest = event.index
        if not self._is_about(event.node.key):
            return None
        present = None if event.action in REMOVALS else event.node
        self._witness.changed(event.node.key, present)
        self._state = None if self._recursive else _contents(present, recursive=False)
        return event

    def _is_about(self, key: str) -> bool:
        """etcd's history also shows the removal of `/web` to a watch on `/website`."""
        names = [name for name in key.split("/") if name]
        return all(mine == theirs for mine, theirs in zip(self._names, names, strict=False))

    def _open(self) -> Flow[Resync | None]:
        """Opens a stream after the last event."""
        stream = yield from self._session.open(self._request(f"&waitIndex={self._after + 1}"), self._request_timeout)
        self._is_in_the_past = False
        if stream.answer.status == 200:
            self.stream = stream
            if stream.answer.store_index < self._newest and (resync := (yield from self._begin_again())):
                self._was_interrupted = False
                return resync
            return (yield from self._verify_store()) if self._was_interrupted else None
        error = from_body(stream.answer.status, (yield from read_rest(stream)))
        if not isinstance(error, HistoryCleared):
            raise error
        before = self._state
        present = yield from self.restart()
        self._state = _contents(present.node, recursive=self._recursive)
        return None if self._state == before else present

    def _request(self, begin: str) -> Request:
        """etcd has a bug: a stream that begins with an old event gets no more events after it. With such a server,
        there is a new request for each event."""
        query = f"wait=true{begin}"
        if self._recursive:
            query += "&recursive=true"
        if not self._session.has_short_streams:
            query += "&stream=true"
        return Request("GET", f"{self._path}?{query}")

    def _verify_store(self) -> Flow[Resync | None]:
        try:
            if (yield from self._witness.contradicts(self._after, self._request_timeout)):
                return (yield from self.restart())
        except BaseException:
            self.close()
            raise
        self._was_interrupted = False
        return None

    def _begin_again(self) -> Flow[Resync | None]:
        """This member's index is smaller than an earlier one. Either the member is behind the others, or the cluster
        has lost its data and counts from 1 again. Then the watch does the same."""
        node, index = yield from self._read(recursive=self._recursive)
        if index >= self._newest:
            return None
        self.close()
        self._after = self._newest = index
        self._witness.choose(node, self._recursive)
        return Resync(node, index)

    def _replace(self, silent: Stream) -> Flow[Event | Resync | None]:
        """Opens another stream, because this one may be dead, or its member may have lost contact with the others."""
        after, self.stream = self._after, None
        try:
            _, index = yield from self._read(recursive=False)  # only members with contact to the majority answer this
            state = self._state
            if state is None and index - after > SAFE_EVENTS:
                state = _contents((yield from self._read(recursive=self._recursive))[0], recursive=self._recursive)
            found = yield from self._open()
            if self._after == after:  # the history was complete, so later events will follow in the new stream
                self._state = state
            line = b"" if self._after == after else (yield Receive(silent, NEXT_SECONDS))
        except BaseException:
            silent.close()
            raise
        if not line:
            silent.close()
            return found
        # The history is too short for a new stream, but the old one still works and has the missing events.
        self.close()
        self.stream, self._after = silent, after
        return self._accept(silent, json.loads(line))

    def _read(self, *, recursive: bool, read: Flow[Node] | None = None) -> Flow[tuple[Node | None, int]]:
        """Returns the key, or None, and the store's index."""
        timeout = None if recursive else self._request_timeout
        try:
            node = yield from read or get(
                self._session, self._key, recursive=recursive, sort=True, quorum=True, timeout=timeout
            )
        except KeyNotFound as missing:
            return None, missing.index
        return node, node.index


def await_change(session: Session, key: str, after: int, seconds: float, *, recursive: bool = False) -> Flow[None]:
    """Waits for a change of the key, at most `seconds`. It may end earlier, so the caller must check the key again."""
    query = f"wait=true&waitIndex={after + 1}" + ("&recursive=true" if recursive else "")
    stream: Stream | None = None
    try:
        stream = yield from session.open(Request("GET", f"{path_of(key)}?{query}"))
        yield Receive(stream, min(max(seconds, 0.0), SILENCE_SECONDS))
    except (Unavailable, ConnectionFailed):
        yield Sleep(RETRY_SECONDS)
    finally:
        if stream is not None:
            stream.close()


def _contents(node: Node | None, *, recursive: bool) -> Contents:
    found = {}
    left = [node] if node else []
    while left:
        one = left.pop()
        found[one.key] = one.created_index, one.modified_index if one.ttl is None else 0, one.value
        if recursive:
            left += one.nodes
    return found


def read_rest(stream: Stream) -> Flow[Any]:
    """Reads the JSON of an error response."""
    text = b""
    while line := (yield Receive(stream, SILENCE_SECONDS)):
        text += line
    stream.close()
    try:
        return json.loads(text)
    except (json.JSONDecodeError, UnicodeDecodeError):
        return None
