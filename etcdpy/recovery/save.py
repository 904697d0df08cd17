"""Saves a snapshot of a running cluster to a file or a stream, in either format."""

from __future__ import annotations

import base64
import json
import shutil
import ssl
import tempfile
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException, HTTPResponse
from pathlib import Path
from typing import BinaryIO, Final

from etcdpy.client.blocking.connections import Connections
from etcdpy.client.endpoints import Endpoint
from etcdpy.client.http import ConnectionFailed
from etcdpy.client.schemes import explain
from etcdpy.client.sockets import connect, failure_of
from etcdpy.client.v3.snapshot import Download
from etcdpy.recovery.snapshot_file import InvalidSnapshot, Status, is_from_etcd, read_status

PATH: Final = "/snapshot"
ANSWER_SECONDS: Final = 10.0
SILENCE_SECONDS: Final = 60.0
"""The longest pause in an answer. A member sends one snapshot after the other."""

COUNTING_SECONDS: Final = 600.0
"""The same for etcd's format: the member goes through all keys before it sends the first byte."""

PIECE_BYTES: Final = 256 << 10
SHARED_MEMORY = Path("/dev/shm")
REFUSED: Final = (401, 403)
_FOR_ETCD: Final = "use `etcdctl snapshot save`: `etcdpyctl snapshot restore` reads its file"


class CannotSave(Exception):
    """There is no new file. The text is one line for the user."""


class _Stale(Exception):
    """This member offers its own state, which no majority has confirmed."""


class _NoSnapshot(Exception):
    """This member sent no complete snapshot."""

    def __init__(self, reason: str, *, is_final: bool = False) -> None:
        super().__init__(reason)
        self.is_final = is_final


def save(
    endpoints: Sequence[str],
    tls: ssl.SSLContext | None,
    user: tuple[str, str] | None,
    file: Path | BinaryIO,
    progress: Callable[[str, int], object],
    *,
    for_etcd: bool = False,
    warn: Callable[[str], object] = lambda text: None,
) -> Status:
    """Asks the endpoints in order, until one has sent a whole snapshot. `user` is name and password. `progress` gets
    the endpoint and the number of bytes received so far. `for_etcd` asks for etcd's format. Raises CannotSave,
    ValueError for an invalid endpoint, and OSError if the file can't be written.

    A member without a majority may lack acknowledged writes. So it is the last resort, and `warn` is told.

    A stream can't take bytes back, so it receives the snapshot from a temporary file, after verification. That also
    keeps a slow reader from holding up the member."""
    path = file if isinstance(file, Path) else staging_directory() / "etcdpy-snapshot"
    reasons = []
    attempts = deque((Endpoint(url), len(endpoints) == 1) for url in endpoints)
    while attempts:
        endpoint, is_last_resort = attempts.popleft()
        try:
            with Download(path) as download:
                progress(endpoint.url, 0)
                for piece in _pieces(endpoint, tls, user, for_etcd, warn if is_last_resort else None):
                    download.write(piece)
                    progress(endpoint.url, download.size)
                received = Path(download.readable())
                if for_etcd and not is_from_etcd(received):
                    raise _NoSnapshot("this member can't send etcd's format: upgrade it")
                status = read_status(received)
                _deliver(download, file)
                return status
        except _Stale:
            attempts.append((endpoint, True))
        except InvalidSnapshot:
            reasons.append(f"{endpoint.url}: the snapshot was damaged on its way")
        except _NoSnapshot as reason:
            reasons.append(f"{endpoint.url}: {reason}")
            if reason.is_final:
                break
    raise CannotSave("; ".join(reasons))


def staging_directory() -> Path:
    """Choose where a streamed snapshot is verified. A read-only container can usually write only to shared memory."""
    try:
        return Path(tempfile.gettempdir())
    except FileNotFoundError:
        return SHARED_MEMORY


def _deliver(download: Download, file: Path | BinaryIO) -> None:
    if isinstance(file, Path):
        download.keep()
        return
    with open(download.readable(), "rb") as verified:
        shutil.copyfileobj(verified, file)
    file.flush()


def _pieces(
    endpoint: Endpoint,
    tls: ssl.SSLContext | None,
    user: tuple[str, str] | None,
    for_etcd: bool,
    on_stale: Callable[[str], object] | None,
) -> Iterator[bytes]:
    """Raises _NoSnapshot, and without `on_stale` also _Stale."""
    is_sent = has_answered = False
    try:
        with connect(endpoint, tls, ANSWER_SECONDS) as socket, closing(HTTPConnection(endpoint.name)) as connection:
            connection.sock, is_sent = socket, True
            connection.request("POST", f"{PATH}?format=etcd" if for_etcd else PATH, headers=login_headers(user))
            with connection.getresponse() as response:
                has_answered = True
                if response.status == 404:
                    raise _NoSnapshot(f"{refusal_text(response)}. If this server runs etcd, not etcdpy, {_FOR_ETCD}")
                if response.status != 200:
                    raise _NoSnapshot(refusal_text(response), is_final=response.status in REFUSED)
                if response.getheader("X-Etcdpy-Stale"):
                    if on_stale is None:
                        raise _Stale
                    on_stale(f"{endpoint.url} has no majority, so its snapshot may lack the newest writes")
                socket.settimeout(COUNTING_SECONDS if for_etcd else SILENCE_SECONDS)
                while piece := response.read(PIECE_BYTES):
                    yield piece
    except (OSError, HTTPException) as error:
        if has_answered and isinstance(error, HTTPException):
            raise _NoSnapshot("the connection ended before the snapshot was complete") from None
        raise _NoSnapshot(failure_text(endpoint, error, is_sent=is_sent, has_answered=has_answered)) from None


def login_headers(user: tuple[str, str] | None) -> dict[str, str]:
    credentials = "" if user is None else base64.b64encode(":".join(user).encode("utf-8", "surrogateescape")).decode()
    return {"Authorization": f"Basic {credentials}"} if credentials else {}


def failure_text(endpoint: Endpoint, error: Exception, *, is_sent: bool, has_answered: bool) -> str:
    """Also finds out whether the URL has the wrong scheme."""
    failure = failure_of(ConnectionResetError() if isinstance(error, HTTPException) else error, sent=is_sent)
    if has_answered or not isinstance(failure, ConnectionFailed):
        return str(failure)
    with closing(Connections("", None)) as connections:
        return str(connections.run(explain(endpoint, failure)))


def refusal_text(response: HTTPResponse) -> str:
    text = response.read(PIECE_BYTES).decode(errors="replace")
    with suppress(ValueError, TypeError, LookupError):
        text = json.loads(text)["message"]
    first_line = text.strip().partition("\n")[0]
    return f"{first_line} (status {response.status})"
