"""The client of one member's `etcdpy/server/member/log_feed.py`."""

from __future__ import annotations

import ssl
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Final, NamedTuple

from cluster.codec import unpack_value
from cluster.committed_log import Cursor
from cluster.storage.failures import DataCorrupt
from etcdpy import __version__
from etcdpy.base.protocol.history import HISTORY_HEADER
from etcdpy.client.endpoints import Endpoint
from etcdpy.client.sockets import connect
from etcdpy.client.v3.snapshot import Download
from etcdpy.recovery.archive.bases import BaseHeader, named_in, read_base
from etcdpy.recovery.moments import now
from etcdpy.recovery.save import PIECE_BYTES, SILENCE_SECONDS, failure_text, login_headers, refusal_text
from etcdpy.server.etcd_files.snapshot.file import Progress
from etcdpy.server.member.corruption_check import is_named
from etcdpy.server.member.log_feed import BASE_PATH, COMPACTED, LOG_PATH, OTHER_HISTORY, Head
from raft.messages import Entry

RESPONSE_SECONDS: Final = 2.0
UNUSABLE_BASE: Final = 200
"""The status of a FeedError for a base that has arrived, but may differ from the cluster's state."""
AGENT: Final = {"User-Agent": f"etcdpyctl/{__version__} (snapshot follow)"}


class FeedError(Exception):
    """`status` is 0 without a whole response."""

    def __init__(self, url: str, reason: str, status: int = 0) -> None:
        super().__init__(f"{url}: {reason}")
        self.status = status


class Batch(NamedTuple):
    """The entries that lead to `cursor`. The member's `head` is from a moment between `sent` and `received`."""

    cursor: Cursor
    head: Head
    entries: list[Entry]
    sent: int
    received: int

    @property
    def is_current(self) -> bool:
        return self.cursor.raft_index == self.head.raft_index


class SavedBase(NamedTuple):
    """`batch` has no entries."""

    file: Path
    header: BaseHeader
    batch: Batch


class Feed:
    """Keeps its connection. `history` is the id in the last response, or 0. The methods raise FeedError."""

    def __init__(self, url: str, tls: ssl.SSLContext | None, user: tuple[str, str] | None) -> None:
        """Raises ValueError for an invalid URL."""
        self.endpoint = Endpoint(url)
        self.history = 0
        self._tls = tls
        self._user = user
        self._connection = HTTPConnection(self.endpoint.name)

    def close(self) -> None:
        self._connection.close()

    def copy(self, url: str | None = None) -> Feed:
        return Feed(url or self.endpoint.url, self._tls, self._user)

    def entries(self, after: Cursor, history: int) -> Batch:
        """With the `history` 0, only the cursor tells whether the member has the same one."""
        sent, body = now(), b"".join(self._pieces(LOG_PATH, after, RESPONSE_SECONDS, history))
        try:
            cursor, head, rows = unpack_value(body)
            entries = [Entry(term, index, *rest) for index, (term, *rest) in enumerate(rows, after.raft_index + 1)]
            return Batch(Cursor(*cursor), Head(*head), entries, sent, now())
        except (ValueError, TypeError):
            raise self._failed("the response is incomplete, or not from etcdpy") from None

    def save_base(self, file: Path, after: Cursor | None, history: int, progress: Progress) -> SavedBase:
        """Has its own connection, so another thread may call it. Also raises OSError. It takes no base that an alarm
        may name: a member of release 0.5 sends one all the same, and the alarm may have come after the request."""
        sent, received = now(), 0
        with closing(self.copy()) as own, Download(file) as download:
            for piece in own._pieces(BASE_PATH, after, SILENCE_SECONDS):
                received = received or now()
                download.write(piece)
                progress("Saving a base", download.size, 0)
            try:
                header = read_base(Path(download.readable()), verifies=True)
                named = named_in(Path(download.readable()), header)
            except DataCorrupt:
                raise own._failed("the snapshot was damaged on its way") from None
            if history not in (0, header.label.history):
                raise own._failed("its base is from another history", UNUSABLE_BASE)
            if is_named(header.member, named):
                raise own._failed("the alarm CORRUPT may name this member, so its base is not used", UNUSABLE_BASE)
            download.keep()
        return SavedBase(file, header._replace(named=named), Batch(header.cursor, header.head, [], sent, received))

    def _pieces(self, path: str, after: Cursor | None, silence_seconds: float, history: int = 0) -> Iterator[bytes]:
        connection, query = self._connection, f"?after={'-'.join(map(str, after))}" if after else ""
        is_sent = has_answered = connection.sock is not None
        try:
            socket = connection.sock = connection.sock or connect(self.endpoint, self._tls, RESPONSE_SECONDS)
            is_sent = True
            connection.request("POST", path + query, headers=AGENT | login_headers(self._user))
            with connection.getresponse() as response:
                has_answered = True
                self.history = int(response.getheader(HISTORY_HEADER, "0"), 16)
                if response.status in (200, COMPACTED) and history not in (0, self.history):
                    raise self._failed("the cluster has another history than the backup", OTHER_HISTORY)
                if response.status != 200:
                    raise self._failed(refusal_text(response), response.status)
                socket.settimeout(silence_seconds)
                while piece := response.read(PIECE_BYTES):
                    yield piece
        except (OSError, HTTPException, ValueError) as error:
            raise self._failed(failure_text(self.endpoint, error, is_sent=is_sent, has_answered=has_answered)) from None

    def _failed(self, reason: str, status: int = 0) -> FeedError:
        self.close()
        return FeedError(self.endpoint.url, reason, status)
