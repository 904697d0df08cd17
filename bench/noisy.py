"""What quiet clients notice of a noisy one. Each noise gets a new cluster, and goes to its leader.

The latencies are as measured, with the delays of the machine."""

from __future__ import annotations

from collections import Counter
from collections.abc import Generator
from pathlib import Path
from typing import Final

from .errors import BenchError
from .noise.draws import Draw
from .noise.trial import SECONDS, Target, trial
from .scale import Scale
from .servers import Product, plan, run

NOISES: Final = {
    "puts": ("1,200 puts of 70 KB at once", Draw("put", "grpc", "burst", 5, 1, "off", "leader")),
    "reads": (
        "300 gateway clients read a value of 1.4 MB",
        Draw("range-value", "gateway", "burst", 100, 300, "off", "leader"),
    ),
    "cancelled": (
        "32 clients cancel and retry ranges of 12,000 keys",
        Draw("range", "grpc", "cancel", 30, 32, "off", "leader"),
    ),
    "watches": (
        "9,600 watches resume from an old revision",
        Draw("watch-old", "grpc", "burst", 30, 1, "off", "leader"),
    ),
    "unknown": (
        "an anonymous client sends ranges with 750,000 unknown fields",
        Draw("unknown-fields", "grpc", "burst", 100, 4, "anonymous", "leader"),
    ),
}


def noisy(product: Product, directory: Path, scale: Scale) -> Generator[tuple[str, float], None, None]:
    counts: Counter[str] = Counter()
    for name, (_, draw) in NOISES.items():
        with run(plan(product, directory / name)) as cluster:
            members = sorted(cluster.members, key=lambda member: not member.is_leader())
            targets = [Target(member.name, member.address.port, member.process.pid) for member in members]
            seen = trial(draw, targets, directory, max(SECONDS, scale.seconds))
        if not (seen.noise.sent_bytes and seen.latencies):
            raise BenchError(f"no noise, or no quiet request: {draw}")
        latencies = sorted(one.ms for one in seen.latencies)
        yield f"noisy.{name}.longest.ms", latencies[-1]
        yield f"noisy.{name}.p99.ms", latencies[len(latencies) * 99 // 100]
        yield f"noisy.{name}.growth.MiB", seen.growth_bytes / 2**20
        yield f"noisy.{name}.served.count", seen.noise.served
        counts.update(
            elections=seen.elections, losses=len(seen.losses), failures=len(seen.failures) + seen.wrong_events
        )
    yield from ((f"noisy.{what}.count", count) for what, count in counts.items())
