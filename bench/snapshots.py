"""etcd's snapshot files: `etcdctl snapshot save` from a running cluster, and a restore of that file."""

from __future__ import annotations

import itertools
import os
import subprocess
import time
from collections.abc import Generator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from . import paced
from .errors import BenchError
from .files import ETCD_V3
from .loader import load
from .requests import V3_KEYS_AT_ONCE, v3_put, v3_put_many
from .scale import Scale
from .servers import Member, Product, plan, run
from .usage import peak_memory

_OTHER_CLIENT_PACE = 200


def move(product: Product, directory: Path, scale: Scale) -> Generator[tuple[str, float], None, None]:
    """With a tenth of the keys, and with all. A `growth` compares the cost per key: 1 is linear."""
    sizes = {"tenth": scale.most_stored // 10, "all": scale.most_stored}
    found: dict[str, float] = {}
    with run(plan(product, directory)) as cluster:
        for name, (first, last) in zip(sizes, itertools.pairwise((0, *sizes.values())), strict=True):
            leader = cluster.leader()
            load(leader.address, first // V3_KEYS_AT_ONCE, last // V3_KEYS_AT_ONCE, v3_put_many)
            found |= _save(leader, directory / f"{name}.db", f"move.{name}.out")
    for name in sizes:
        file = directory / f"{name}.db"
        words: list[str | Path] = [
            _restoring_program(product),
            "snapshot",
            "restore",
            file,
            "--data-dir",
            directory / name,
        ]
        found[f"move.{name}.in.s"], found[f"move.{name}.in.MiB"] = _measured(words)
    yield from found.items()
    for figure in ("out.s", "out.MiB", "in.s", "in.MiB"):
        yield f"move.{figure}.growth.part", found[f"move.all.{figure}"] / found[f"move.tenth.{figure}"] / 10


def save(member: Member, file: Path) -> float:
    """The seconds of `etcdctl snapshot save`."""
    return _measured([ETCD_V3.with_name("etcdctl"), "--endpoints", member.address.url, "snapshot", "save", file])[0]


def _restoring_program(product: Product) -> Path:
    ours = Path(product.program).with_name("etcdpyctl")
    return ours if Path(product.program).name.startswith("etcdpy") else ETCD_V3.with_name("etcdutl")


def _save(member: Member, file: Path, name: str) -> dict[str, float]:
    """Another client writes meanwhile."""
    with ThreadPoolExecutor() as threads, peak_memory([member]) as memory:
        saving = threads.submit(save, member, file)
        writes = paced.run(member.address, _OTHER_CLIENT_PACE, lambda _: saving.done(), v3_put)
        peak = memory.take_mib()
    return {f"{name}.s": saving.result(), f"{name}.MiB": peak, f"{name}.longest.ms": writes.longest_ms}


def _measured(words: Sequence[str | Path]) -> tuple[float, float]:
    """Runs a program. Returns its seconds, and its peak resident memory in MiB."""
    begun = time.monotonic()
    with subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr is not None
        errors = process.stderr.read()
        _, status, usage = os.wait4(process.pid, 0)
    if status:
        raise BenchError(f"{words[0]} failed: {errors[-500:]}")
    return time.monotonic() - begun, usage.ru_maxrss / 1024
