"""Compares our client for v3 with aetcd and python-etcd3: the CPU time of a call, and the time of the import.

Each measurement is a process of its own, and the libraries take turns."""

from __future__ import annotations

import json
import statistics
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from .address import Address
from .errors import BenchError
from .report import quantity

PAIRS: Final = (
    ("blocking", "Client", "python-etcd3", 1),
    ("64 threads", "Client", "python-etcd3", 64),
    ("asyncio", "AsyncClient", "aetcd", 1),
    ("64 tasks", "AsyncClient", "aetcd", 64),
)
"""The manner, our client, the other one, and the calls in flight."""
MOST_CPU: Final = 0.5
MOST_IMPORT_MS: Final = 100

_CALLS: Final = Path(__file__).resolve().with_name("client_calls.py")
_ETCD3_PYTHON: Final = _CALLS.parents[1] / "build" / "python-etcd3" / "bin" / "python"
_IMPORT: Final = "import time; begun = time.perf_counter(); {}; print(1000 * (time.perf_counter() - begun))"


def table(address: Address, rounds: int) -> Iterator[str]:
    """The lines of a Markdown table. The figures are medians."""
    if not _ETCD3_PYTHON.exists():
        raise BenchError(f"no {_ETCD3_PYTHON}: `make bench-clients` installs python-etcd3 there")
    yield "| v3 | goal | etcdpy.client.v3 | other | | ratio | reached |"
    yield "|---|---|---:|---:|---|---:|---|"
    for manner, ours, other, in_flight in PAIRS:
        found = [[_microseconds(library, address, in_flight) for library in (ours, other)] for _ in range(rounds)]
        for call in ("get", "put"):
            own, others = (statistics.median(pair[side][call] for pair in found) for side in (0, 1))
            goal = f"≤ {MOST_CPU} x", own <= MOST_CPU * others
            yield _line(f"CPU time of a {call}, {manner}", goal, (own, others), "µs", other)
    for ours, other, module in (("Client", "python-etcd3", "etcd3"), ("AsyncClient", "aetcd", "aetcd")):
        statements = {ours: f"from etcdpy.client.v3 import {ours}", other: f"import {module}"}
        times = [[_import_ms(*one) for one in statements.items()] for _ in range(rounds)]
        own, others = map(statistics.median, zip(*times, strict=True))
        yield _line(f"import of `{ours}`", (f"< {MOST_IMPORT_MS} ms", own < MOST_IMPORT_MS), (own, others), "ms", other)


def _line(work: str, goal: tuple[str, bool], figures: tuple[float, float], unit: str, other: str) -> str:
    own, others = figures
    cells = (work, goal[0], quantity(own, unit), quantity(others, unit), other, f"{own / others:.2f}")
    return f"| {' | '.join(cells)} | {'yes' if goal[1] else '**no**'} |"


def _microseconds(library: str, address: Address, in_flight: int) -> dict[str, float]:
    return dict(json.loads(_run(library, str(_CALLS), library, str(address.port), str(in_flight))))


def _import_ms(library: str, statement: str) -> float:
    """The package loads its modules lazily, so the statement must name a client."""
    return float(_run(library, "-c", _IMPORT.format(statement)))


def _run(library: str, *words: str) -> str:
    """-I keeps this folder out of the path: its `grpc.py` would hide grpcio."""
    python = _ETCD3_PYTHON if library == "python-etcd3" else sys.executable
    ended = subprocess.run([python, "-I", *words], capture_output=True, text=True, timeout=120, check=False)
    if ended.returncode != 0:
        raise BenchError(f"{library}: {ended.stderr[-500:]}")
    return ended.stdout
