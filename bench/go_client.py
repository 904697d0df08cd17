"""Runs the load generator in `clientload/`, which uses etcd's own Go client."""

from __future__ import annotations

import contextlib
import json
import subprocess
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from . import go
from .errors import BenchError
from .grpc import Load
from .scale import KEYS, VALUE_BYTES
from .servers import Member

CONNECTIONS = 12


class Kind(NamedTuple):
    """`work` is a name in `clientload/works.go`."""

    title: str
    work: str
    callers: int = 64
    keys: int = KEYS
    value_bytes: int = VALUE_BYTES


KINDS = {
    "put": Kind("Put", "put"),
    "keep_alive": Kind("KeepAliveOnce", "keep-alive"),
    "txn": Kind("Txn, as Kubernetes writes", "txn"),
    "range": Kind("linearizable Range of one key", "range"),
    "watch": Kind("open and cancel a watch on an open stream", "watch"),
    "keys": Kind("list 10,000 keys with keys_only", "keys", callers=4, keys=10_000),
    "lease": Kind("grant and revoke a lease", "lease"),
    "lock": Kind("contended lock", "lock", callers=100),
    "alone": Kind("Put", "put", callers=1),
    "alone_range": Kind("linearizable Range of one key", "range", callers=1),
    "connect": Kind("a new connection for each Range", "connect", callers=CONNECTIONS),
    "large": Kind("Put of 100 KB", "put", callers=16, value_bytes=100_000),  # last, because its history is large
}


@contextlib.contextmanager
def prepared(members: Sequence[Member], kind: Kind, **flags: object) -> Iterator[Callable[[], Load]]:
    """Connects, and creates keys and leases. Yields the function that makes the calls. Both raise BenchError."""
    given: dict[str, object] = {
        "addresses": ",".join(member.grpc_authority for member in members),
        "connections": min(CONNECTIONS, kind.callers),
        "work": kind.work,
        "callers": kind.callers,
        "keys": kind.keys,
        "value-bytes": kind.value_bytes,
    }
    command = [go.program("clientload"), *(f"-{name}={value}" for name, value in (given | flags).items())]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as process:

        def run() -> Load:
            print(file=process.stdin, flush=True)
            return Load(**json.loads(_next_line(process)))

        try:
            _next_line(process)
            yield run
        finally:
            process.kill()


def _next_line(process: subprocess.Popen[str]) -> str:
    assert process.stdout is not None
    assert process.stderr is not None
    if line := process.stdout.readline():
        return str(line)
    raise BenchError(f"clientload: {process.stderr.read().strip()}")
