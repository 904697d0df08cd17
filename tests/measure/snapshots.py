"""Measures how much different ways to create a snapshot slow down writes: `python -m tests.measure.snapshots [KEYS]`.

These are the figures of docs/decisions/0007. Each way runs in its own process with only the store, and with compiled
modules if there are any.
"""

from __future__ import annotations

import gc
import os
import resource
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from tempfile import TemporaryFile
from typing import Any

from etcdpy import compiled

compiled.prefer()

from cluster.forked import with_pauses  # noqa: E402  # after `prefer`
from etcdpy.snapshot_rows import PIECE_BYTES, unpacked  # noqa: E402
from etcdpy.v2.store import snapshot  # noqa: E402
from etcdpy.v2.store.key_node import File  # noqa: E402
from etcdpy.v2.store.store import Store  # noqa: E402

NOW = 1_700_000_000 * 10**9
VALUE = 100
BATCH = 30
"""The number of writes between two time checks or slices. With 64 connections, an entry of the log contains this
many."""

WRITTEN = 1_000
SECONDS = 3.0


def filled(keys: int) -> Store:
    store = Store()
    for number in range(keys):
        store.set(f"/bench/{number}", str(number).rjust(VALUE, "x"), False, None, False, NOW)
    return store


def frozen(keys: int) -> Store:
    """Sets the garbage collector as members do."""
    store = filled(keys)
    gc.collect()
    gc.freeze()
    return store


class Load:
    """Writes batches one after the other, to random keys."""

    def __init__(self, store: Store, keys: int) -> None:
        self._store = store
        self._paths = [f"/bench/{number * (keys // WRITTEN)}" for number in range(WRITTEN)]
        self._value = "y" * VALUE
        self.batches = 0
        self.longest = 0.0

    def run(self, goes_on: Callable[[], bool]) -> float:
        """Writes batches as long as `goes_on()` is true. Returns writes per second; the time includes `goes_on`."""
        self.batches, self.longest = 0, 0.0
        begun = last = time.perf_counter()
        while goes_on():
            first = self.batches * BATCH
            for number in range(first, first + BATCH):
                self._store.set(self._paths[number % WRITTEN], self._value, False, None, False, NOW)
            self.batches += 1
            now = time.perf_counter()
            self.longest, last = max(self.longest, now - last), now
        return self.batches * BATCH / (last - begun)


def for_seconds(seconds: float) -> Callable[[], bool]:
    end = time.perf_counter() + seconds
    return lambda: time.perf_counter() < end


def nothing(keys: int) -> None:
    load = Load(frozen(keys), keys)
    rate = load.run(for_seconds(SECONDS))
    tell("no snapshot", rate, load.longest, 0)


def forked(keys: int, pace: Callable[[Iterator[bytes]], Any] = with_pauses) -> None:
    store = frozen(keys)
    load = Load(store, keys)
    load.run(for_seconds(0.5))
    faults = resource.getrusage(resource.RUSAGE_SELF).ru_minflt
    begun = time.perf_counter()
    child = os.fork()
    if child == 0:
        gc.disable()
        os.nice(19)
        write(pace(snapshot.dump(store)))
        os._exit(0)
    paused = time.perf_counter() - begun
    ended = []

    def goes_on() -> bool:
        pid, _, usage = os.wait4(child, os.WNOHANG)
        if pid:
            ended.append(usage)
        return not pid

    rate = load.run(goes_on)
    here = resource.getrusage(resource.RUSAGE_SELF).ru_minflt - faults
    title = "forked child" if pace is with_pauses else "forked child without pauses"
    tell(title, rate, load.longest, time.perf_counter() - begun)
    mib = [pages * resource.getpagesize() / 2**20 for pages in (here, ended[0].ru_minflt)]
    print(
        f"    fork {paused * 1e3:.1f} ms; page faults copied {mib[0]:.0f} MiB here, {mib[1]:.0f} in the child",
        flush=True,
    )


def forked_without_rests(keys: int) -> None:
    forked(keys, pace=iter)


def sliced(keys: int) -> None:
    """Gives a lower bound. It walks a copy of the store that doesn't change, so it saves the work of keeping an old
    state."""
    pieces = snapshot.dump(filled(keys))
    load = Load(frozen(keys), keys)
    begun = time.perf_counter()
    with TemporaryFile() as file:

        def goes_on() -> bool:
            piece = next(pieces, None)
            if piece is not None:
                file.write(piece)
            return piece is not None

        rate = load.run(goes_on)
    tell(f"sliced walk, pieces of {PIECE_BYTES >> 10} KiB", rate, load.longest, time.perf_counter() - begun)


def persistent(keys: int) -> None:
    """Compares a dictionary with a hash array mapped trie, which can keep old versions, as the children of a
    directory."""
    try:
        from immutables import Map
    except ImportError:
        print("persistent nodes: not measured (pip install immutables)")
        return
    names = [str(number) for number in range(keys)]
    nodes = [File(name, 1, 1, None) for name in names]
    before = resident()
    tree: Any = Map(zip(names, nodes, strict=True))
    of_tree = resident() - before
    plain = dict(zip(names, nodes, strict=True))
    of_plain = resident() - before - of_tree
    written = [names[number * (keys // WRITTEN)] for number in range(WRITTEN)] * 200
    node = nodes[0]
    begun = time.perf_counter()
    for name in written:
        tree = tree.set(name, node)
    middle = time.perf_counter()
    for name in written:
        plain[name] = node
    end = time.perf_counter()
    per_write = [(last - first) / len(written) * 1e6 for first, last in ((begun, middle), (middle, end))]
    print(
        f"persistent directory {per_write[0]:.2f} us a write and {of_tree / keys:.0f} bytes a key,"
        f" a dictionary {per_write[1]:.2f} us and {of_plain / keys:.0f} bytes"
    )


def collector(keys: int) -> None:
    pieces = list(snapshot.dump(filled(keys)))
    taken = []
    for on in (True, False):
        store = Store()
        begun = time.perf_counter()
        rows = unpacked(pieces)
        if on:
            snapshot._Loaded(rows)
        else:
            snapshot.load(store, pieces)
        taken.append(time.perf_counter() - begun)
    begun = time.perf_counter()
    gc.collect()
    full = time.perf_counter() - begun
    gc.freeze()
    begun = time.perf_counter()
    gc.collect()
    print(
        f"loading {taken[0]:.2f} s with the collector, {taken[1]:.2f} s without; a full collection {full * 1e3:.0f} ms,"
        f" {(time.perf_counter() - begun) * 1e3:.1f} ms when what was loaded is frozen"
    )


class Open:
    """A node without slots."""

    def __init__(self, value: str, created: int, modified: int, expiration: int | None) -> None:
        self.value, self.created, self.modified, self.expiration = value, created, modified, expiration


def memory(keys: int) -> None:
    def as_dict(value: str, created: int, modified: int, expiration: int | None) -> Any:
        return {"value": value, "created": created, "modified": modified, "expiration": expiration}

    kinds: dict[str, Callable[[str, int, int, None], Any]] = {"File": File, "an open class": Open, "dict": as_dict}
    kept, told = [], []
    for title, kind in kinds.items():
        before = resident()
        kept.append({str(i): kind(str(i).rjust(VALUE, "x"), i + 1000, i + 1000, None) for i in range(keys)})
        told.append(f"{title} {(resident() - before) / keys:.0f}")
    print(f"bytes a key, its name and {VALUE} of value included, by what a node is: {', '.join(told)}")


WAYS = {way.__name__: way for way in (nothing, forked, forked_without_rests, sliced, persistent, collector, memory)}


def write(pieces: Iterator[bytes]) -> None:
    with TemporaryFile() as file:
        for piece in pieces:
            file.write(piece)


def resident() -> int:
    gc.collect()
    return int(Path("/proc/self/statm").read_text().split()[1]) * resource.getpagesize()


def tell(way: str, rate: float, longest: float, seconds: float) -> None:
    print(
        f"{way}: {rate:,.0f} writes/s meanwhile, longest {BATCH} writes {longest * 1e3:.1f} ms, {seconds:.1f} s",
        flush=True,
    )


def main() -> None:
    keys = int(sys.argv[1]) if len(sys.argv) > 1 else 500_000
    if len(sys.argv) > 2:
        WAYS[sys.argv[2]](keys)
        return
    made = "compiled" if compiled.is_compiled(snapshot) else "plain"
    print(f"{keys:,} keys of {VALUE} bytes, {made} modules, CPython {sys.version.split()[0]}", flush=True)
    for way in WAYS:
        subprocess.run([sys.executable, "-m", "tests.measure.snapshots", str(keys), way], check=True)


if __name__ == "__main__":
    main()
