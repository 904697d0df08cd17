"""The parts with the headline figures. They send what real clients send, to the leader."""

from __future__ import annotations

from collections.abc import Callable, Generator
from functools import partial
from pathlib import Path

from . import go_client, grpc, h2load, tls
from .loader import load
from .scale import KEYS, Scale
from .servers import Member, Product, plan, run
from .usage import cpu_seconds

LEADER_CPU = "leader.µs"


def https(product: Product, directory: Path, scale: Scale) -> grpc.Figures:
    """v2 over HTTPS, on each transport."""
    directory.mkdir(parents=True)
    with run(plan(product, directory, tls.issue(directory))) as cluster:
        leader = cluster.leader()
        load(leader.address, 0, KEYS)
        for method in h2load.METHODS:
            rates = {}
            for name, transport in h2load.TRANSPORTS.items():
                make_calls = partial(h2load.run, leader.address, transport, method, f"--duration={scale.seconds}")
                rates[name] = yield from _measure(f"https.{name}.{method}", leader, make_calls)
            yield f"https.proxy.{method}.held.part", rates["proxy"] / rates["http1"]


def with_go_client(product: Product, directory: Path, scale: Scale) -> grpc.Figures:
    """v3 with etcd's Go client."""
    with run(plan(product, directory)) as cluster:
        leader, rates = cluster.leader(), {}
        for name, kind in go_client.KINDS.items():
            with go_client.prepared([leader], kind, duration=f"{scale.seconds}s") as make_calls:
                rates[name] = yield from _measure(f"go.{name}", leader, make_calls)
        yield "go.keep_alive.held.part", rates["keep_alive"] / rates["put"]


def _measure(
    name: str, leader: Member, make_calls: Callable[[], h2load.Load | grpc.Load]
) -> Generator[tuple[str, float], None, float]:
    """Returns the rate."""
    before = cpu_seconds([leader])
    found = make_calls()
    yield f"{name}.{LEADER_CPU}", (cpu_seconds([leader]) - before) / found.calls * 1e6
    yield f"{name}.rate", found.rate
    return found.rate
