"""The parts with the headline figures. They send what real clients send, to the leader."""

from __future__ import annotations

from collections.abc import Callable, Generator, Sequence
from functools import partial
from pathlib import Path

from . import go_client, grpc, h2load, tls
from .loader import load
from .scale import KEYS, PAUSE_MS, Scale
from .servers import Member, Product, plan, production_plan, run
from .usage import cpu_seconds, main_thread_seconds

LEADER_CPU = "leader.µs"
QUOTA_BYTES = 8 << 30
"""A quick machine puts more than the default of 2 GiB in a few seconds."""

Load = h2load.Load | grpc.Load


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
                rates[name] = (yield from _measure(f"https.{name}.{method}", leader, make_calls)).rate
            yield f"https.proxy.{method}.held.part", rates["proxy"] / rates["http1"]


def with_go_client(product: Product, directory: Path, scale: Scale) -> grpc.Figures:
    """v3 with etcd's Go client and mutual TLS."""
    planned = production_plan(product, directory)
    with run(planned, f"--quota-backend-bytes={QUOTA_BYTES}") as cluster:
        leader, loads = cluster.leader(), {}
        flags = {"duration": f"{scale.seconds}s", **grpc.tls_flags(planned)}
        with go_client.prepared([leader], go_client.KINDS["alone"], pause=f"{PAUSE_MS}ms", **flags) as calls:
            yield from _measure_with_pauses(cluster.members, calls)
        for name, kind in go_client.KINDS.items():
            resident_bytes = cluster.resident_bytes()
            with go_client.prepared([leader], kind, **flags) as calls:
                loads[name] = yield from _measure(f"go.{name}", leader, calls, has_loop=product.has_loop)
            if name == "large":
                stored_bytes = loads[name].calls * kind.value_bytes
                yield "go.large.memory.part", (cluster.resident_bytes() - resident_bytes) / stored_bytes
        yield "go.keep_alive.held.part", loads["keep_alive"].rate / loads["put"].rate


def _measure_with_pauses(members: Sequence[Member], make_calls: Callable[[], grpc.Load]) -> grpc.Figures:
    """A caller who pauses has no rate to compare, and shares no message between the members with a later call."""
    before = cpu_seconds(members)
    found = make_calls()
    yield "go.pausing.members.µs", (cpu_seconds(members) - before) / found.calls * 1e6
    yield "go.pausing.p50.ms", found.p50_ms


def _measure(
    name: str, leader: Member, make_calls: Callable[[], Load], *, has_loop: bool = False
) -> Generator[tuple[str, float], None, Load]:
    before, loop_before = cpu_seconds([leader]), main_thread_seconds(leader)
    found = make_calls()
    yield f"{name}.{LEADER_CPU}", (cpu_seconds([leader]) - before) / found.calls * 1e6
    if has_loop:
        yield f"{name}.loop.µs", (main_thread_seconds(leader) - loop_before) / found.calls * 1e6
    yield f"{name}.rate", found.rate
    return found
