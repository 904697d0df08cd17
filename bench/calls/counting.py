"""Sends each kind of request to counting members, with the clients of the benchmark."""

from __future__ import annotations

import contextlib
import json
import sys
import tempfile
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from bench import go_client, h2load, tls
from bench.calls.member import SIGNAL, SUFFIX
from bench.loader import load
from bench.objects import wait_until
from bench.servers import Cluster, Member, Product, plan, run
from bench.workloads import enable_auth

REQUESTS = 640

ONE_AT_A_TIME = ("v3.alone", "v3.alone_range", "v3.lock")
CLUSTER_KINDS = {f"{name}.{role}": name for name in ONE_AT_A_TIME for role in ("leader", "followers")}
"""The same requests to the leader of three members. The followers count together."""

V2_KINDS = {f"v2.{name}.{method}": (name, method) for name in h2load.TRANSPORTS for method in h2load.METHODS}
WITH_PASSWORD = "v2.password.put"
V3_KINDS = {f"v3.{name}": kind for name, kind in go_client.KINDS.items() if name != "large"}
"""The calls for a large value depend on the sizes in which the kernel hands it over."""
KINDS = (*V2_KINDS, WITH_PASSWORD, *V3_KINDS, *CLUSTER_KINDS)
WITHOUT_BATCHES = frozenset({*ONE_AT_A_TIME, *CLUSTER_KINDS, "v3.connect", "v3.watch"})
"""Each of these requests has turns of the event loop for itself, and their number depends on timing."""

_BATCHED = {"callers": 128, "calls": REQUESTS}
_V3_SHAPES = {
    "v3.keep_alive": {"calls": 2 * REQUESTS},  # the last stream of each caller may end after the count
    "v3.keys": {"callers": 1, "calls": 2},
    "v3.lock": {"callers": 10, "calls": 100},
    "v3.alone": {"calls": 300},
    "v3.alone_range": {"calls": 300},
    "v3.connect": {"calls": 100},
}
_ROUNDING = 0.1


class Count(NamedTuple):
    """The calls of each function, and the numbers of `member.EVENTS`, divided by the number of requests."""

    functions: dict[str, float]
    events: dict[str, float]

    @property
    def total(self) -> float:
        return sum(self.functions.values())

    @property
    def own(self) -> int:
        """Without the fractions. These belong to batches, timers and connections, and depend on timing."""
        return sum(int(max(calls, 0) + _ROUNDING) for calls in self.functions.values())


def counts(kinds: Collection[str]) -> Iterator[tuple[str, Count]]:
    """Raises BenchError."""
    if any(name in V2_KINDS or name == WITH_PASSWORD for name in kinds):
        with _counting_cluster(1, has_tls=True) as cluster:
            member = cluster.members[0]
            load(member.address, 0, REQUESTS)
            yield from ((name, _count_v2(member, *kind)) for name, kind in V2_KINDS.items() if name in kinds)
            if WITH_PASSWORD in kinds:
                login = f"--header=authorization: {enable_auth(member.address)}"
                yield WITH_PASSWORD, _count_v2(member, "http1", "put", login)
    if any(name in V3_KINDS for name in kinds):
        with _counting_cluster(1) as cluster:
            yield from ((name, _count_v3(cluster.members, name)[0]) for name in V3_KINDS if name in kinds)
    if names := {CLUSTER_KINDS[kind] for kind in kinds if kind in CLUSTER_KINDS}:
        with _counting_cluster(3) as cluster:
            members = sorted(cluster.members, key=Member.is_leader, reverse=True)
            for name in sorted(names):
                leader, *followers = _count_v3(members, name)
                yield f"{name}.leader", leader
                yield f"{name}.followers", _sum(followers, 1)


def _count_v2(member: Member, transport: str, method: str, *options: str) -> Count:
    """Subtracts a run with one request on each connection. A run before both fills the member's caches."""
    runs = []
    for requests in (0, 0, REQUESTS):
        number = f"--requests={h2load.CONNECTIONS + requests}"
        h2load.run(member.address, h2load.TRANSPORTS[transport], method, number, *options)
        runs.append(_take_counts(member))
    return _sum([runs[2], _sum([runs[1]], -1)], 1 / REQUESTS)


def _count_v3(members: Sequence[Member], name: str) -> list[Count]:
    """The requests go to the first member. Returns the count of each."""
    shape = _V3_SHAPES.get(name, _BATCHED)
    with go_client.prepared(members[:1], V3_KINDS[name], connections=1, **shape) as make_calls:
        for member in members:
            _take_counts(member)
        requests = make_calls().calls
        return [_sum([_take_counts(member)], 1 / requests) for member in members]


def _sum(parts: Sequence[Count], factor: float) -> Count:
    total = Count(defaultdict(float), defaultdict(float))
    for part in parts:
        for sums, numbers in zip(total, part, strict=True):
            for name, number in numbers.items():
                sums[name] += factor * number
    return total


def _take_counts(member: Member) -> Count:
    file = member.data_dir.with_suffix(SUFFIX)
    file.unlink(missing_ok=True)
    member.process.send_signal(SIGNAL)
    wait_until(file.exists, "counts of calls", [member], 0.005)
    return Count(*json.loads(file.read_text()))


@contextlib.contextmanager
def _counting_cluster(members: int, *, has_tls: bool = False) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory(prefix="bench-") as name:
        directory, checkout = Path(name), str(Path(__file__).resolve().parents[2])
        program = directory / "etcdpy"
        program.write_text(
            f"#!{sys.executable}\nimport sys\nsys.path.insert(0, {checkout!r})\n"
            "from bench.calls.member import main\nraise SystemExit(main())\n"
        )
        program.chmod(0o700)
        certificates = tls.issue(directory) if has_tls else None
        with run(plan(Product("counting", str(program)), directory, certificates, members)) as cluster:
            yield cluster
