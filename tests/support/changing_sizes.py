"""Fills a state with entries of one shape after the other, and deletes all but a few of each. It runs in a process of
its own, and prints by how many quotas that has grown: `python -m tests.support.changing_sizes QUOTA HISTORY`."""

import gc
import random
import re
import sys
from collections import deque
from pathlib import Path

from etcdpy.server.member import repacking
from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.process.system import resident_bytes
from etcdpy.server.v2.store.store import Store
from etcdpy.server.v3.commands import DeleteRange, Put

LENGTHS = (200, 250, 300, 350, 400, 450, 1000, 30_000)
HISTORIES = {  # the kind of entry, and the lengths of its name and of its value
    **{f"{kind}-names": [(kind, length, 0) for length in LENGTHS] for kind in ("v3", "lease", "v2", "ttl")},
    "kinds": [("v3", 10, 55), ("lease", 10, 0), ("directory", 10, 0), ("ttl", 10, 0), ("v3", 10, 30_000)],
    "both-heaps": [("directory", 10, 0), ("v2", 700, 0), ("v2", 300, 0), ("v2", 20_000, 0), ("v2", 400, 0)],
    "values": [("v3", 10, length) for length in (600, 1300, 2700, 5500, 12_000, 50_000, 400, 10)],
}
NOW_NS = 1_800_000_000 * 10**9


def write(state, kind, number, name, value):
    if kind == "lease":
        state.v3.store.grant_lease(number, 3600, NOW_NS)
    if kind in ("v3", "lease"):
        state.v3.store.put(Put(name.encode(), value.encode(), number if kind == "lease" else 0))
    else:
        path = f"{name}/key" if kind == "directory" else name
        state.v2.store.set(path, value, False, 10**15 if kind == "ttl" else None, False, NOW_NS)


def delete(state, kind, number, name):
    if kind == "lease":
        state.v3.store.revoke_lease(number)
    elif kind == "v3":
        state.v3.store.delete_range(DeleteRange(name.encode()))
    else:
        state.v2.store.delete(name, True, True, NOW_NS)


def growth(quota, history, surviving=0.04):
    def run(steps, done):
        deque(steps, maxlen=0)
        done(None)

    def tick():
        nonlocal size
        if abs(state.used_bytes() - size) > quota / 50:
            if store.revision > store.keys.compacted:
                store.compact(store.revision)
                store.trim(sys.maxsize)
            job.tick()
            size = state.used_bytes()

    gc.disable()
    state, chance, end, size = StateMachine(Store(history_capacity=1)), random.Random(1), 1, 0
    store, job = state.v3.store, repacking.Repacking(state, run)
    base = resident_bytes()
    repacking.BASE_MEMORY_BYTES, repacking.MIN_CHANGE_BYTES = base, quota // 10
    for kind, name_length, value_length in history:
        first = end
        while state.used_bytes() < quota:
            write(state, kind, end, f"/{end}".ljust(name_length), "v" * value_length)
            end += 1
            tick()
        for number in range(first, end):
            if chance.random() > surviving:
                delete(state, kind, number, f"/{number}".ljust(name_length))
                tick()
    peak = int(re.search(r"VmHWM:\s*(\d+)", Path("/proc/self/status").read_text())[1]) << 10
    return (peak - base) / quota


if __name__ == "__main__":
    print(growth(int(sys.argv[1]), HISTORIES[sys.argv[2]]))
