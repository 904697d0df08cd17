"""Saves a snapshot of a running cluster to a file.

The file gets its name when it is complete, checked and synced. Before that, it has no name, so nothing stays if this
process is killed. On file systems that can't do this, such as NFS, it has a temporary name instead.
"""

from __future__ import annotations

import base64
import errno
import json
import os
import ssl
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection
from pathlib import Path
from typing import IO, Final

from cluster.storage.disk import RealDisk
from etcdpy.client.endpoints import Endpoint
from etcdpy.offline.snapshot_file import InvalidSnapshot, Status, read_status

PATH: Final = "/snapshot"
ANSWER_SECONDS: Final = 10.0
SILENCE_SECONDS: Final = 60.0
"""The longest pause in an answer. A member sends one snapshot after the other."""

PIECE_BYTES: Final = 256 << 10
OWNER_ONLY: Final = 0o600
_REFUSED: Final = (401, 403)


class CannotSave(Exception):
    """There is no new file. The text is one line for the user."""


class _NoSnapshot(Exception):
    """This member sent no complete snapshot."""

    def __init__(self, reason: str, *, is_final: bool = False) -> None:
        super().__init__(reason)
        self.is_final = is_final


def save(
    endpoints: Sequence[str],
    tls: ssl.SSLContext | None,
    user: tuple[str, str] | None,
    file: Path,
    progress: Callable[[str, int], object],
) -> Status:
    """Asks the endpoints in order, until one has sent a whole snapshot. `user` is name and password. `progress` gets
    the endpoint and the number of bytes received so far. Raises CannotSave, ValueError for an invalid endpoint, and
    OSError if the file can't be written."""
    reasons = []
    for endpoint in map(Endpoint, endpoints):
        try:
            with _new_file(file) as (output, path):
                progress(endpoint.url, 0)
                for piece in _download(endpoint, tls, user):
                    output.write(piece)
                    progress(endpoint.url, output.tell())
                output.flush()
                return read_status(path)
        except InvalidSnapshot:
            reasons.append(f"{endpoint.url}: the snapshot was damaged on its way")
        except _NoSnapshot as reason:
            reasons.append(f"{endpoint.url}: {reason}")
            if reason.is_final:
                break
    raise CannotSave("; ".join(reasons))


def _download(endpoint: Endpoint, tls: ssl.SSLContext | None, user: tuple[str, str] | None) -> Iterator[bytes]:
    """Raises _NoSnapshot."""
    if endpoint.is_tls:
        connection: HTTPConnection = HTTPSConnection(endpoint.host, endpoint.port, timeout=ANSWER_SECONDS, context=tls)
    else:
        connection = HTTPConnection(endpoint.host, endpoint.port, timeout=ANSWER_SECONDS)
    credentials = "" if user is None else base64.b64encode(":".join(user).encode()).decode()
    with closing(connection):
        try:
            connection.request("POST", PATH, headers={"Authorization": f"Basic {credentials}"} if credentials else {})
            socket = connection.sock  # `connection` forgets it if the answer has "Connection: close"
            with connection.getresponse() as response:
                if response.status != 200:
                    raise _NoSnapshot(_reason(response), is_final=response.status in _REFUSED)
                socket.settimeout(SILENCE_SECONDS)
                while piece := response.read(PIECE_BYTES):
                    yield piece
        except HTTPException:
            raise _NoSnapshot("the connection ended before the snapshot was complete") from None
        except OSError as error:
            raise _NoSnapshot(error.strerror or str(error)) from None


def _reason(response: HTTPResponse) -> str:
    text = response.read(PIECE_BYTES).decode(errors="replace")
    with suppress(ValueError, TypeError, LookupError):
        text = json.loads(text)["message"]
    first_line = text.strip().partition("\n")[0]
    return f"{first_line} (status {response.status})"


@contextmanager
def _new_file(file: Path) -> Iterator[tuple[IO[bytes], Path]]:
    """Yields the file, and a path to read it. It replaces an older file, unless there is an exception."""
    temporary = file.with_name(f"{file.name}.{os.getpid()}.part")
    try:
        handle = os.open(file.parent, os.O_TMPFILE | os.O_RDWR | os.O_CLOEXEC, OWNER_ONLY)
        path = Path(f"/proc/self/fd/{handle}")
    except OSError as error:
        if error.errno not in (errno.EOPNOTSUPP, errno.EISDIR):
            raise
        handle = os.open(temporary, os.O_CREAT | os.O_EXCL | os.O_RDWR | os.O_CLOEXEC, OWNER_ONLY)
        path = temporary
    try:
        with open(handle, "r+b") as output:
            yield output, path
            os.fsync(handle)
            if path != temporary:
                _name(handle, temporary)
        temporary.rename(file)
        RealDisk().fsync_dir(str(file.parent))
    except BaseException:
        temporary.unlink(missing_ok=True)
        raise


def _name(handle: int, path: Path) -> None:
    """Gives a file its first name (open(2), O_TMPFILE)."""
    files = os.open("/proc/self/fd", os.O_RDONLY | os.O_CLOEXEC)
    try:
        os.link(str(handle), path, src_dir_fd=files, follow_symlinks=True)
    finally:
        os.close(files)
