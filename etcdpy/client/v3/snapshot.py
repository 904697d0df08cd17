"""Downloads a snapshot, for the clients and for `etcdpyctl snapshot save`.

The file gets its name when it is complete, checked and synced. Before that, it has no name, so nothing stays if this
process is killed. Where that is impossible, such as on NFS or without /proc, it has a temporary name instead."""

from __future__ import annotations

import errno
import hashlib
import os
import secrets
from contextlib import suppress
from typing import Final, Self

from etcdpy.base import system
from etcdpy.base.files import descriptor
from etcdpy.base.protocol import methods
from etcdpy.client.errors import EtcdError, Unavailable
from etcdpy.client.flow import Flow, Messages, Receive, now
from etcdpy.client.http import ConnectionFailed
from etcdpy.client.v3.codec import Damaged, decode
from etcdpy.client.v3.session import Request, Session

DIGEST_BYTES: Final = 32
OWNER_ONLY: Final = 0o600
OWN_FILES: Final = "/proc/self/fd"


class Download:
    """A temporary file beside `path`. Only `finish` and `keep` touch `path` itself."""

    def __init__(self, path: str | os.PathLike[str]) -> None:
        self._path = os.path.abspath(path)
        self._part = f"{self._path}.{secrets.token_hex(4)}.part"
        self._readable = self._part
        self._file = open(self._part, "xb", opener=self._create)  # noqa: SIM115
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
        """After `fetch`. In etcd's format, the file ends with the SHA-256 of all bytes before."""
        if self._last != self._hash.digest():
            raise EtcdError("the snapshot's SHA-256 is wrong, so it was not saved", cause=self._path)
        self.keep()

    def write(self, data: bytes) -> None:
        self._file.write(data)

    @property
    def size(self) -> int:
        return self._file.tell()

    def readable(self) -> str:
        """A path to what has arrived."""
        self._file.flush()
        return self._readable

    def keep(self) -> None:
        """Replaces an older file. The caller has checked the content."""
        self._file.flush()
        system.sync(self._file.fileno())
        if self._readable != self._part:
            with descriptor(OWN_FILES) as files:  # see O_TMPFILE in open(2)
                os.link(str(self._file.fileno()), self._part, src_dir_fd=files, follow_symlinks=True)
        self._file.close()
        os.replace(self._part, self._path)
        with suppress(PermissionError), descriptor(os.path.dirname(self._path)) as folder:  # Windows opens none
            system.sync(folder)

    def _create(self, part: str, flags: int) -> int:
        if hasattr(os, "O_TMPFILE") and os.access(OWN_FILES, os.R_OK):
            try:
                handle = os.open(os.path.dirname(part), os.O_TMPFILE | os.O_RDWR, OWNER_ONLY)
            except OSError as error:
                if error.errno not in (errno.EOPNOTSUPP, errno.EISDIR):
                    raise
            else:
                self._readable = f"{OWN_FILES}/{handle}"
                return handle
        return os.open(part, flags, OWNER_ONLY)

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
        self.write(blob)
        data = self._last + blob
        self._hash.update(data[:-DIGEST_BYTES])
        self._last = data[-DIGEST_BYTES:]
