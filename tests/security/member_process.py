"""A member in its own process, and raw sockets for attacks."""

from __future__ import annotations

import base64
import contextlib
import json
import os
import re
import socket
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgpack

from tests.support import cluster

FORM = "Content-Type: application/x-www-form-urlencoded\r\n"
DEADLINE_SECONDS = 20.0


class Member:
    """A running member with its ports, files and log."""

    def __init__(self, member: cluster.Member) -> None:
        self.port = member.port
        self.peer_port = int(member.peer_url.rpartition(":")[2])
        self.data_dir = member.data_dir
        self.pid = member.pid
        self._member = member

    @property
    def log(self) -> str:
        return self._member.log_text

    @property
    def memory_bytes(self) -> int:
        """The resident memory."""
        status = Path(f"/proc/{self.pid}/status").read_text()
        return int(re.search(r"VmRSS:\s+(\d+) kB", status)[1]) << 10  # type: ignore[index]

    @property
    def cpu_seconds(self) -> float:
        """The CPU time of all threads. The number of the clock is what `clock_getcpuclockid` gives on Linux."""
        return time.clock_gettime(~self.pid << 3 | 2)

    @property
    def open_files(self) -> int:
        """The number of open descriptors, including connections."""
        return len(os.listdir(f"/proc/{self.pid}/fd"))

    def connect(self, *, peer: bool = False, receive_buffer: int = 0) -> socket.socket:
        connection = socket.socket()
        if receive_buffer:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer)
        connection.settimeout(DEADLINE_SECONDS)
        try:
            connection.connect(("127.0.0.1", self.peer_port if peer else self.port))
        except OSError:
            connection.close()
            raise
        return connection

    def raw(self, data: bytes, *, peer: bool = False, silence_seconds: float = 0.5) -> bytes:
        """Sends the bytes, and returns everything until the server closes the connection or sends nothing for a
        moment."""
        with self.connect(peer=peer) as connection:
            with contextlib.suppress(ConnectionError):  # the server may refuse it before it has read everything
                connection.sendall(data)
            return received(connection, silence_seconds)

    def ask(self, method: str, target: str, body: str = "", headers: str = "", user: str = "") -> tuple[int, bytes]:
        """Sends a normal request, and returns its status and body."""
        data = request(method, target, body, headers + (authorization(user) if user else ""), "close")
        answer = self.raw(data, silence_seconds=DEADLINE_SECONDS)
        return status_of(answer), body_of(answer)

    def json(self, method: str, target: str, value: Any = None, user: str = "") -> Any:
        """Sends a request that must succeed, and returns its answer."""
        status, body = self.ask(method, target, json.dumps(value) if value is not None else "", user=user)
        assert status < 300, (method, target, status, body)
        return json.loads(body) if body else None

    @property
    def raft(self) -> tuple[int, int]:
        """The raft index and term."""
        answer = self.raw(request("GET", "/v2/keys/", connection="close"))
        found = [re.search(rb"X-Raft-%b: (\d+)" % name, answer) for name in (b"Index", b"Term")]
        return int(found[0][1]), int(found[1][1])  # type: ignore[index]

    def secure(self, **users: dict[str, Any]) -> None:
        """Enables authentication without guest access. Creates the user root with the password "rp", and users with
        these permissions and the password "pw"."""
        self.json("PUT", "/v2/auth/users/root", {"user": "root", "password": "rp"})
        for name, kv in users.items():
            self.json("PUT", f"/v2/auth/roles/{name}", {"role": name, "permissions": {"kv": kv}})
            self.json("PUT", f"/v2/auth/users/{name}", {"user": name, "password": "pw", "roles": [name]})
        self.json("PUT", "/v2/auth/roles/guest", {"role": "guest"})
        self.json("PUT", "/v2/auth/enable")


def request(method: str, target: str, body: str = "", headers: str = "", connection: str = "keep-alive") -> bytes:
    lines = f"{method} {target} HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: {connection}\r\n{headers}"
    if body or method in ("PUT", "POST"):
        kind = "" if "content-type" in headers.lower() else FORM
        lines += f"{kind}Content-Length: {len(body.encode())}\r\n"
    return f"{lines}\r\n{body}".encode()


def authorization(user: str) -> str:
    return f"Authorization: Basic {base64.b64encode(user.encode()).decode()}\r\n"


def received(connection: socket.socket, silence_seconds: float = 1.0) -> bytes:
    """Waits for data. Returns all of it until the end, or until no more data arrives for a moment."""
    pieces = []
    connection.settimeout(DEADLINE_SECONDS)
    with contextlib.suppress(TimeoutError, ConnectionError):
        while piece := connection.recv(1 << 16):
            pieces.append(piece)
            connection.settimeout(silence_seconds)
    return b"".join(pieces)


def is_closed(connection: socket.socket, seconds: float = DEADLINE_SECONDS) -> bool:
    """Whether the server closes the connection within this time. Received data is ignored."""
    connection.settimeout(seconds)
    try:
        while connection.recv(1 << 16):
            pass
    except TimeoutError:
        return False
    except ConnectionError:
        pass
    return True


def status_of(answer: bytes) -> int:
    assert answer.startswith(b"HTTP/1."), answer[:100]
    return int(answer.split(b" ", 2)[1])


def body_of(answer: bytes) -> bytes:
    head, _, body = answer.partition(b"\r\n\r\n")
    if b"Transfer-Encoding: chunked" not in head:
        return body
    whole = b""
    while body:
        size, _, rest = body.partition(b"\r\n")
        whole, body = whole + rest[: int(size, 16)], rest[int(size, 16) + 2 :]
    return whole


def answers_in(data: bytes) -> int:
    """The number of responses in this data."""
    return len(re.findall(rb"HTTP/1\.[01] \d{3} ", data))


@contextlib.contextmanager
def running(*flags: str) -> Iterator[Member]:
    with cluster.Cluster(1, flags=["--bcrypt-cost=4", *flags]) as started:
        member = Member(started.members[0])
        # Publishing its name uses an index in the log, and tests count indexes after that.
        cluster.eventually(lambda: b'"clientURLs":["' in member.ask("GET", "/v2/members/leader")[1], "published name")
        yield member


def peer_headers(member: Member, **changed: str) -> str:
    """The headers for a peer stream. By default, they are those of an unknown peer. The ids are public."""
    with urllib.request.urlopen(f"http://127.0.0.1:{member.peer_port}/members") as answer:
        cluster_id, own = answer.headers["X-Etcd-Cluster-Id"], json.load(answer)[0]["id"]
    known = {
        "X-Etcd-Cluster-ID": cluster_id,
        "X-Server-From": "abc123",
        "X-Raft-To": f"{own:x}",
        "X-Raft-Protocol": "1",
    }
    known |= {name.replace("_", "-"): value for name, value in changed.items()}
    return "".join(f"{name}: {value}\r\n" for name, value in known.items())


def frame(*fields: Any) -> bytes:
    payload: bytes = msgpack.packb(fields)
    return len(payload).to_bytes(4, "big") + payload


def until_watchers(member: Member, count: int) -> None:
    cluster.eventually(lambda: member.json("GET", "/v2/stats/store")["watchers"] == count, f"{count} watchers")
