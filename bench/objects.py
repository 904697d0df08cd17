"""A store of large objects: the load generator in `objectload/`, and what operators do and wait for beside it."""

from __future__ import annotations

import contextlib
import http.client
import json
import re
import subprocess
import time
from base64 import b64encode
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from . import go
from .errors import BenchError
from .servers import Member

OBJECT_BYTES = 6_000
WAIT_SECONDS = 1_800

_A_KEY = b64encode(b"/registry/pods/namespace-0000/pod-00000000").decode()


class Period(NamedTuple):
    """What `objectload` prints. `failure` is the last one of the `failures`."""

    seconds: float
    writes: int
    events: int
    p99_ms: float
    max_ms: float
    failures: int
    failure: str


class ObjectLoad:
    """A running generator. `filling` is the period in which it has created the objects."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self._process = process
        self.filling = self._period()

    def pace(self, rate: int | str) -> Period:
        """Goes on with this many updates a second, or with "max". Returns the period since the last call."""
        with contextlib.suppress(BrokenPipeError):
            print(rate, file=self._process.stdin, flush=True)
        return self._period()

    def _period(self) -> Period:
        assert self._process.stdout is not None
        assert self._process.stderr is not None
        if line := self._process.stdout.readline():
            return Period(**json.loads(line))
        raise BenchError(f"objectload: {self._process.stderr.read().strip()}")


@contextlib.contextmanager
def object_load(members: Sequence[Member], objects: int) -> Iterator[ObjectLoad]:
    """The block begins when the objects exist."""
    addresses = ",".join(member.address.authority for member in members)
    words = [go.program("objectload"), f"-addresses={addresses}", f"-objects={objects}", f"-value-bytes={OBJECT_BYTES}"]
    process = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    try:
        yield ObjectLoad(process)
    finally:
        process.kill()
        process.communicate()


def flags_for(objects: int) -> tuple[str, ...]:
    """The quota leaves room for the history and for etcd's free pages. The log tells of snapshots."""
    return f"--quota-backend-bytes={2 * objects * OBJECT_BYTES + (2 << 30)}", "--log-level=info"


def snapshots_made(member: Member) -> int:
    return len(re.findall(rb"snapshot made|saved snapshot", member.log.read_bytes()))


def status(member: Member, field: str) -> int:
    return int(member.address.post_json("/v3/maintenance/status", {}, timeout_seconds=30)[field])


def revision_read(member: Member, *, serializable: bool = False) -> int:
    """The revision at which the member answers a read of an object, or 0 if it doesn't within a second."""
    with contextlib.suppress(OSError, http.client.HTTPException, ValueError):
        answer = member.address.post_json("/v3/kv/range", {"key": _A_KEY, "serializable": serializable}, 1)
        return int(answer["header"]["revision"]) if "kvs" in answer else 0
    return 0


def wait_until(is_true: Callable[[], object], what: str, members: Sequence[Member], pause_seconds: float) -> None:
    """Raises BenchError if one of the members ends meanwhile."""
    deadline = time.monotonic() + WAIT_SECONDS
    while not is_true():
        for member in members:
            member.check_running()
        if time.monotonic() > deadline:
            raise BenchError(f"no {what} within {WAIT_SECONDS} s")
        time.sleep(pause_seconds)


def wait_until_serving(member: Member) -> None:
    wait_until(lambda: revision_read(member), "linearizable read", [member], 0.05)
