"""The checks that show whether an instance listens and works."""

from __future__ import annotations

import os
import signal
import socket
import ssl
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import IO, Final, TypeAlias
from urllib.parse import quote

from etcdpy.client.blocking.connections import Connections
from etcdpy.client.endpoints import Endpoint
from etcdpy.client.flow import Flow, Open, Stream, now
from etcdpy.client.http import ConnectionFailed, Request
from etcdpy.registry.instance import Instance, with_port

Check: TypeAlias = Callable[[float, Callable[[], bool]], None]
"""Gets a timeout in seconds, and a function that tells whether it is cancelled. Raises CheckFailed with the reason."""

SUCCESSES: Final = range(200, 400)
"""The HTTP statuses of a healthy service."""

POLL_SECONDS: Final = 0.02


class CheckFailed(Exception):
    """The instance did not pass this check."""


def make_check(text: str | None, instance: Instance) -> Check:
    """Parses `tcp`, `udp`, `http:/PATH`, `https:/PATH` or `exec:COMMAND`. None means the instance's protocol."""
    kind, colon, argument = (instance.protocol if text is None else text).partition(":")
    if kind == "tcp" and not colon:
        return partial(_connect, instance.address, instance.port)
    if kind == "udp" and not colon:
        return partial(_find_udp_port, instance.port)
    if kind in ("http", "https") and argument.startswith("/") and not argument.startswith("//"):
        endpoint = Endpoint(f"{kind}://{with_port(instance.address, instance.port)}")
        return partial(_ask, endpoint, quote(argument, safe="/?&=%+,;:@!$'()*~"))
    if kind == "exec" and argument.strip():
        return partial(_execute, argument)
    raise ValueError(f"check {text!r}: expected tcp, udp, http:/PATH, https:/PATH or exec:COMMAND")


def _connect(address: str, port: int, timeout: float, _: object) -> None:
    try:
        with socket.create_connection((address, port), timeout) as connection:
            connected_to_itself = connection.getsockname() == connection.getpeername()
    except OSError as error:
        raise CheckFailed(f"{address}:{port}: {error.strerror or error}") from None
    if connected_to_itself:  # the kernel may choose the same port for our side while nobody listens on it
        raise CheckFailed(f"{address}:{port}: nobody listens")


def _find_udp_port(port: int, _timeout: float, _: object) -> None:
    """Reads the kernel's tables: a datagram would prove nothing, because services need not answer it."""
    for table in filter(Path.exists, (Path("/proc/net/udp"), Path("/proc/net/udp6"))):
        for line in table.read_text().splitlines()[1:]:
            _, local, remote, *_rest = line.split()
            if int(local.rpartition(":")[2], 16) == port and remote.endswith(":0000"):  # not a client's socket
                return
    raise CheckFailed(f"no process has bound the UDP port {port}")


def _ask(endpoint: Endpoint, path: str, timeout: float, _: object) -> None:
    """The certificate isn't verified, because it is for the service's name, and the check uses the address."""
    tls = ssl.create_default_context()
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    connections = Connections("", tls)
    try:
        status = connections.run(_status(endpoint, path, timeout))
    except ConnectionFailed as failure:
        raise CheckFailed(f"{endpoint.url}{path}: {failure}") from None
    finally:
        connections.close()
    if status not in SUCCESSES:
        raise CheckFailed(f"{endpoint.url}{path}: HTTP status {status}")


def _status(endpoint: Endpoint, path: str, timeout: float) -> Flow[int]:
    stream: Stream = yield Open(endpoint, Request("GET", path, headers="Connection: close\r\n"), timeout)
    stream.close()
    return stream.answer.status


def _execute(command: str, timeout: float, is_cancelled: Callable[[], bool]) -> None:
    """The command has a process group of its own, so that its children can be killed with it. It gets signals even if
    this thread blocks them."""
    deadline = now() + timeout
    with tempfile.TemporaryFile() as output:
        files = [
            (os.POSIX_SPAWN_OPEN, 0, os.devnull, os.O_RDONLY, 0),
            (os.POSIX_SPAWN_DUP2, output.fileno(), 1),
            (os.POSIX_SPAWN_DUP2, output.fileno(), 2),
        ]
        pid = os.posix_spawn(
            "/bin/sh",
            ["sh", "-c", command],
            os.environ,
            file_actions=files,
            setpgroup=0,  # conda's Python lacks `setsid`
            setsigmask=(),
            setsigdef=(signal.SIGPIPE, signal.SIGXFSZ),  # Python ignores them
        )
        while not (ended := os.waitpid(pid, os.WNOHANG))[0]:
            time.sleep(POLL_SECONDS)
            if now() > deadline or is_cancelled():
                os.killpg(pid, signal.SIGKILL)
                os.waitpid(pid, 0)
                raise CheckFailed(f"{command}: not finished within {timeout} s")
        if code := os.waitstatus_to_exitcode(ended[1]):
            raise CheckFailed(f"{command}: exit code {code}{_last_line(output)}")


def _last_line(output: IO[bytes]) -> str:
    output.seek(max(output.seek(0, os.SEEK_END) - 200, 0))
    lines = output.read().decode(errors="replace").split("\n")
    return next((f": {line.strip()}" for line in reversed(lines) if line.strip()), "")
