"""Sends each kind of request to one counting member, with the clients of the benchmark."""

from __future__ import annotations

import contextlib
import json
import sys
import tempfile
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import NamedTuple

from bench import go_client, h2load, tls
from bench.calls.member import SIGNAL, SUFFIX
from bench.loader import load
from bench.objects import wait_until
from bench.servers import Member, Product, plan, run
from bench.workloads import enable_auth

REQUESTS = 640

V2_KINDS = {f"v2.{name}.{method}": (name, method) for name in h2load.TRANSPORTS for method in h2load.METHODS}
WITH_PASSWORD = "v2.password.put"
V3_KINDS = {f"v3.{name}": kind for name, kind in go_client.KINDS.items() if name != "large"}
"""The calls for a large value depend on the sizes in which the kernel hands it over."""
KINDS = (*V2_KINDS, WITH_PASSWORD, *V3_KINDS)
WITHOUT_BATCHES = frozenset({"v3.lock", "v3.alone", "v3.connect", "v3.watch"})
"""Each of these requests has turns of the event loop for itself, and their number depends on timing."""

_BATCHED = {"callers": 128, "calls": REQUESTS}
_V3_SHAPES = {
    "v3.keep_alive": {"calls": 2 * REQUESTS},  # the last stream of each caller may end after the count
    "v3.keys": {"callers": 1, "calls": 2},
    "v3.lock": {"callers": 10, "calls": 100},
    "v3.alone": {"calls": 100},
    "v3.connect": {"calls": 100},
}
_ROUNDING = 0.1


class Count(NamedTuple):
    """The calls of each function, divided by the number of requests."""

    functions: dict[str, float]

    @property
    def total(self) -> float:
        return sum(self.functions.values())

    @property
    def own(self) -> int:
        """Without the fractions. These belong to batches, timers and connections, and depend on timing."""
        return sum(int(calls + _ROUNDING) for calls in self.functions.values())


def counts(kinds: Collection[str]) -> Iterator[tuple[str, Count]]:
    """Raises BenchError."""
    if any(name not in V3_KINDS for name in kinds):
        with _counting_member(has_tls=True) as member:
            load(member.address, 0, REQUESTS)
            yield from ((name, _count_v2(member, *kind)) for name, kind in V2_KINDS.items() if name in kinds)
            if WITH_PASSWORD in kinds:
                login = f"--header=authorization: {enable_auth(member.address)}"
                yield WITH_PASSWORD, _count_v2(member, "http1", "put", login)
    if any(name in V3_KINDS for name in kinds):
        with _counting_member(has_tls=False) as member:
            yield from ((name, _count_v3(member, name)) for name in V3_KINDS if name in kinds)


def _count_v2(member: Member, transport: str, method: str, *options: str) -> Count:
    """Subtracts a run with one request on each connection. A run before both fills the member's caches."""
    runs = []
    for requests in (0, 0, REQUESTS):
        number = f"--requests={h2load.CONNECTIONS + requests}"
        h2load.run(member.address, h2load.TRANSPORTS[transport], method, number, *options)
        runs.append(_take_counts(member))
    return Count({name: max(calls - runs[1].get(name, 0), 0) / REQUESTS for name, calls in runs[2].items()})


def _count_v3(member: Member, name: str) -> Count:
    with go_client.prepared([member], V3_KINDS[name], connections=1, **_V3_SHAPES.get(name, _BATCHED)) as make_calls:
        _take_counts(member)
        requests = make_calls().calls
        return Count({function: calls / requests for function, calls in _take_counts(member).items()})


def _take_counts(member: Member) -> dict[str, int]:
    file = member.data_dir.with_suffix(SUFFIX)
    file.unlink(missing_ok=True)
    member.process.send_signal(SIGNAL)
    wait_until(file.exists, "counts of calls", [member], 0.005)
    return dict(json.loads(file.read_text()))


@contextlib.contextmanager
def _counting_member(*, has_tls: bool) -> Iterator[Member]:
    with tempfile.TemporaryDirectory(prefix="bench-") as name:
        directory, checkout = Path(name), str(Path(__file__).resolve().parents[2])
        program = directory / "etcdpy"
        program.write_text(
            f"#!{sys.executable}\nimport sys\nsys.path.insert(0, {checkout!r})\n"
            "from bench.calls.member import main\nraise SystemExit(main())\n"
        )
        program.chmod(0o700)
        certificates = tls.issue(directory) if has_tls else None
        with run(plan(Product("counting", str(program)), directory, certificates, members=1)) as cluster:
            yield cluster.members[0]
