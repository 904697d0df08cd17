"""The parts that measure gRPC, with the load generator in `grpcload/`. It checks the status of each call.

The load goes to the leader. Beside each rate, a figure has the CPU time that all members together need for a call.
"""

from __future__ import annotations

import http.client
import json
import subprocess
import time
from collections.abc import Generator, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

from . import go
from .address import HOST, Address
from .errors import BenchError
from .scale import KEYS, VALUE_BYTES, WATCHERS, Scale
from .servers import Cluster, Member, Plan, Product, plan, production_plan, run
from .usage import cpu_seconds

Figures = Generator[tuple[str, float], None, None]

CONNECTIONS = 64
"""Each has one call in flight. `go_client.py` has several on each connection."""
WORKS = ("put", "txn", "range")
WATCH_SHAPES = ((WATCHERS, 1), (1, WATCHERS))
LISTED_VALUE_BYTES = 2048

_TIMEOUT_SECONDS = 180
_SECONDS_BEFORE_KILL = 1


class Load(NamedTuple):
    """What `grpcload` prints."""

    calls: int
    seconds: float
    p50_ms: float
    p99_ms: float
    max_ms: float
    buckets: Sequence[dict[str, float]] = ()
    """The calls and latencies of each interval, from `clientload -bucket`."""

    @property
    def rate(self) -> float:
        return self.calls / self.seconds


def plain(product: Product, directory: Path, scale: Scale) -> Figures:
    """Calls without TLS and users, and one put to many watches."""
    with run(plan(product, directory)) as cluster:
        yield from _calls("grpc", cluster, scale)
        for connections, watches in WATCH_SHAPES:
            found = load([cluster.leader()], work="watch", connections=connections, calls=watches, duration="1s")
            yield f"grpc.watch.{connections}x{watches}.ms", found.p50_ms


def mutual_tls(product: Product, directory: Path, scale: Scale) -> Figures:
    """The client shows a certificate, as Kubernetes does."""
    planned = production_plan(product, directory)
    with run(planned) as cluster:
        yield from _calls("grpc.tls", cluster, scale, **tls_flags(planned))


def token(product: Product, directory: Path, scale: Scale) -> Figures:
    """Each call has the token of a user who is not root."""
    with run(plan(product, directory)) as cluster:
        yield from _calls("grpc.token", cluster, scale, token=token_of_a_new_user(cluster.leader().address))


def pages(product: Product, directory: Path, scale: Scale) -> Figures:
    """Lists many keys in pages of 500."""
    sizes = {"keys": listed_keys(scale), "value_bytes": LISTED_VALUE_BYTES}
    with run(plan(product, directory)) as cluster:
        leader = cluster.leader()
        load([leader], work="put", connections=4, calls=64, **sizes)
        yield "grpc.list.ms", load([leader], work="list", duration=f"{scale.seconds}s", **sizes).p50_ms


def failover(product: Product, directory: Path, scale: Scale) -> Figures:
    """Kills the leader while clients write through both followers. A client retries a write that fails."""
    with run(plan(product, directory)) as cluster, ThreadPoolExecutor() as threads:
        leader = cluster.leader()
        followers = [member for member in cluster.members if member is not leader]
        duration = f"{2 * _SECONDS_BEFORE_KILL}s"
        go.program("grpcload")
        writes = threads.submit(load, followers, work="put", connections=4, calls=16, duration=duration, retries=True)
        time.sleep(_SECONDS_BEFORE_KILL)
        leader.process.kill()
        yield "grpc.failover.longest.s", writes.result().max_ms / 1000


PARTS = {"grpc": plain, "grpc-tls": mutual_tls, "grpc-token": token, "grpc-list": pages, "grpc-failover": failover}


def listed_keys(scale: Scale) -> int:
    return scale.most_stored // 10


def tls_flags(planned: Plan) -> dict[str, Path]:
    """For the load generators in Go."""
    files = planned.certificates
    return {"ca": files.authority, "cert": files.certificate, "key": files.key} if files else {}


def load(members: Sequence[Member], **flags: object) -> Load:
    """Run `grpcload` with these flags. Raise BenchError if a call fails."""
    given = {"addresses": ",".join(member.grpc_authority for member in members), "keys": KEYS}
    given |= {"value_bytes": VALUE_BYTES, **flags}
    command = [go.program("grpcload"), *(f"-{name.replace('_', '-')}={value}" for name, value in given.items())]
    try:
        ended = subprocess.run(command, capture_output=True, text=True, timeout=_TIMEOUT_SECONDS, check=False)
    except subprocess.TimeoutExpired:
        raise BenchError(f"grpcload did not end within {_TIMEOUT_SECONDS} s") from None
    if ended.returncode != 0:
        raise BenchError(f"grpcload: {ended.stderr.strip()}")
    return Load(**json.loads(ended.stdout))


def _calls(name: str, cluster: Cluster, scale: Scale, **flags: object) -> Iterator[tuple[str, float]]:
    leader = cluster.leader()
    load([leader], work="put", calls=16, **flags)
    for work in WORKS:
        before = cpu_seconds(cluster.members)
        found = load([leader], work=work, connections=CONNECTIONS, duration=f"{scale.seconds}s", **flags)
        figure = f"{name}.{work}.{CONNECTIONS}x1"
        yield f"{figure}.rate", found.rate
        yield f"{figure}.p99.ms", found.p99_ms
        yield f"{figure}.cpu.µs", (cpu_seconds(cluster.members) - before) / found.calls * 1e6


def token_of_a_new_user(address: Address) -> str:
    """Enable authentication. The user may read and write the prefix /registry/."""
    user = {"name": "bench", "password": "secret"}
    permission = {"permType": "READWRITE", "key": "L3JlZ2lzdHJ5Lw==", "range_end": "L3JlZ2lzdHJ5MA=="}
    for name, password in (("root", "other"), user.values()):
        _post(address, "user/add", {"name": name, "password": password})
        _post(address, "role/add", {"name": name})
        _post(address, "user/grant", {"user": name, "role": name})
    _post(address, "role/grant", {"name": user["name"], "perm": permission})
    _post(address, "enable", {})
    return str(_post(address, "authenticate", user)["token"])


def _post(address: Address, path: str, request: object) -> Any:
    connection = http.client.HTTPConnection(HOST, address.port, timeout=10)
    try:
        connection.request("POST", f"/v3/auth/{path}", json.dumps(request))
        response = connection.getresponse()
        if response.status != 200:
            raise BenchError(f"POST /v3/auth/{path} got status {response.status}: {response.read()!r}")
        return json.load(response)
    finally:
        connection.close()
