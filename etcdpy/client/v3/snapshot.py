"""Downloads a snapshot. As with `etcdctl snapshot save`, the file ends with the SHA-256 of all bytes before."""

from __future__ import annotations

import hashlib
import os
import tempfile
from contextlib import suppress
from typing import Final, Self

from etcdpy.client.errors import EtcdError, Unavailable
from etcdpy.client.flow import Flow, Messages, Receive, now
from etcdpy.client.http import ConnectionFailed
from etcdpy.client.v3.codec import Damaged, decode
from etcdpy.client.v3.session import Request, Session
from etcdpy.protocol import methods

DIGEST_BYTES: Final = 32


class Download:
    """A temporary file beside `path`. Only `finish` touches `path` itself."""

    def __init__(self, path: str | os.PathLike[str]) -> None:
        self._path = os.path.abspath(path)
        folder, name = os.path.split(self._path)
        descriptor, self._part = tempfile.mkstemp(".part", f"{name}.", folder)
        self._file = os.fdopen(descriptor, "wb")
        self._begin_again()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        try:
            self._file.close()
        finally:
            with suppress(FileNotFoundError):
                os.remove(self._part)

    def fetch(self, session: Session) -> Flow[None]:
        """The session's timeout limits each wait for data, and not the whole download."""
        deadline = now() + session.timeout
        while True:
            response = yield from session.open(Request(methods.SNAPSHOT, {}, needs_leader=False))
            stream = response.stream
            assert stream is not None
            try:
                self._begin_again()
                self._add(response.fields.get("blob", b""))
                yield from self._fetch_rest(stream, session.timeout)
                return
            except ConnectionFailed as failure:
                stream.endpoint.failed(now())
                if now() >= deadline:
                    raise Unavailable(
                        "the snapshot is incomplete", reasons={stream.endpoint.url: str(failure)}
                    ) from None
            finally:
                stream.close()

    def finish(self) -> None:
        if self._last != self._hash.digest():
            raise EtcdError("the snapshot's SHA-256 is wrong, so it was not saved", cause=self._path)
        self._file.flush()
        os.fsync(self._file.fileno())
        self._file.close()
        os.replace(self._part, self._path)

    def _fetch_rest(self, stream: Messages, seconds: float) -> Flow[None]:
        while message := (yield Receive(stream, seconds)):
            try:
                blob = decode(methods.SNAPSHOT.response, message).get("blob", b"")
            except Damaged as error:
                raise ConnectionFailed(str(error), sent=True) from None
            self._add(blob)
        if message is None:
            raise ConnectionFailed("no more data in time", sent=True, silent=True)

    def _begin_again(self) -> None:
        self._file.seek(0)
        self._file.truncate()
        self._hash, self._last = hashlib.sha256(), b""

    def _add(self, blob: bytes) -> None:
        self._file.write(blob)
        data = self._last + blob
        self._hash.update(data[:-DIGEST_BYTES])
        self._last = data[-DIGEST_BYTES:]
