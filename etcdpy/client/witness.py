"""One file by which a watch of v2 recognizes its store after an interruption.

A store that was wiped and filled again can have the same ids and the same index. Only its contents differ."""

from __future__ import annotations

from contextlib import closing
from typing import Final

from etcdpy.client.errors import KeyNotFound, NotADirectory, PermissionDenied
from etcdpy.client.flow import Flow, Receive
from etcdpy.client.http import Request
from etcdpy.client.keys import get, path_of
from etcdpy.client.session import Session
from etcdpy.client.values import Node

HISTORY_SECONDS: Final = 1.0
"""A member sends an event from its history at once."""


class Witness:
    def __init__(self, session: Session) -> None:
        self._session = session
        self._file: Node | None = None

    def choose(self, watched: Node | None, recursive: bool) -> None:
        files = watched.files() if watched is not None and (recursive or not watched.dir) else ()
        self._file = next(iter(files), None)

    def changed(self, key: str, present: Node | None) -> None:
        if present is not None and not present.dir:
            self._file = present
        elif self._file is not None and self._file.key.startswith(key):
            self._file = None

    def contradicts(self, after: int, timeout: float) -> Flow[bool]:
        """Whether the file differs, although the store has no change of it after this index."""
        if (file := self._file) is None:
            return False
        try:
            found = yield from get(self._session, file.key, quorum=True, timeout=timeout)
        except PermissionDenied:
            return False
        except (KeyNotFound, NotADirectory) as missing:
            index = missing.index
        else:
            return found.modified_index <= after and found.value != file.value
        if index <= after:
            return True
        request = Request("GET", f"{path_of(file.key)}?wait=true&waitIndex={after + 1}")
        with closing((yield from self._session.open(request, timeout))) as stream:
            return stream.answer.store_index >= index and (yield Receive(stream, HISTORY_SECONDS)) is None
