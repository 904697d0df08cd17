"""The memory limit is found wherever a cgroup is mounted. tests/docker/test_images.py has a real container."""

import os

import pytest

from etcdpy.server.process.memory_limit import MemoryLimit, memory_limit

MACHINE = 8 << 30
NO_V1_LIMIT = 9223372036854771712
V2 = "35 24 0:30 / /sys/fs/cgroup rw,nosuid shared:9 - cgroup2 cgroup2 rw,nsdelegate"
V1 = "40 36 0:36 / /sys/fs/cgroup/memory rw,relatime - cgroup cgroup rw,memory"
CPU = "37 36 0:33 / /sys/fs/cgroup/cpu rw,relatime - cgroup cgroup rw,cpu"

CASES = {
    # /proc/self/cgroup, the mounts, the files below /sys/fs/cgroup, and the one whose 1000 counts
    "v2": ("0::/a/b", V2, {"a/b/memory.max": 1000, "a/memory.max": 2000, "a/c/memory.max": 1}, "a/b/memory.max"),
    "v2, an ancestor": ("0::/a/b/c", V2, {"a/b/c/memory.max": "max", "a/memory.max": 1000}, "a/memory.max"),
    "v2, no limit": ("0::/a", V2, {"a/memory.max": "max", "a/memory.high": "max", "a/memory.stat": "anon 5"}, None),
    "v2, more than the machine": ("0::/a", V2, {"a/memory.max": MACHINE + 1}, None),
    "v2, throttled": ("0::/a", V2, {"a/memory.max": 2000, "a/memory.high": 1000}, "a/memory.high"),
    "v2, a container": ("0::/", V2, {"memory.max": 1000}, "memory.max"),
    "v2, outside the namespace": ("0::/../b", V2, {"memory.max": 1000, "../b/memory.max": 1000}, None),
    "v2, a colon": ("0::/a:cri:b", V2, {"a:cri:b/memory.max": 1000}, "a:cri:b/memory.max"),
    "v2, escapes": ("0::/a\\x2d b", V2.replace(" / ", r" /a\134x2d\040b "), {"memory.max": 1000}, "memory.max"),
    "v2, not UTF-8": ("0::/\udcff", V2, {"\udcff/memory.max": 1000}, "\udcff/memory.max"),
    "v1 beside v2": (
        "4:memory:/a\n1:cpu:/b\n0::/b",
        f"{CPU}\n{V1}\n{V2.replace('fs/cgroup', 'fs/cgroup/unified')}",
        {
            "memory/a/memory.limit_in_bytes": 1000,
            "memory/a/memory.stat": "hierarchical_memory_limit 1000",
            "memory/b/memory.limit_in_bytes": 1,
        },
        "memory/a/memory.limit_in_bytes",
    ),
    "v1, no limit": ("4:memory:/", V1, {"memory/memory.limit_in_bytes": NO_V1_LIMIT}, None),
    "v1, a container": (
        "4:cpu,memory:/docker/1f2e/app",
        V1.replace(" / ", " /docker/1f2e ").replace("rw,memory", "rw,cpu,memory"),
        {"memory/app/memory.limit_in_bytes": NO_V1_LIMIT, "memory/memory.limit_in_bytes": 1000},
        "memory/memory.limit_in_bytes",
    ),
    "v1, a hidden ancestor": (
        "4:memory:/pod/a",
        V1.replace(" / ", " /pod/a "),
        {"memory/memory.limit_in_bytes": NO_V1_LIMIT, "memory/memory.stat": "rss 5\nhierarchical_memory_limit 1000"},
        "memory/memory.stat",
    ),
    "v1, another's mount": ("4:memory:/ab", V1.replace(" / ", " /a "), {"memory/memory.limit_in_bytes": 1000}, None),
    "not mounted": ("0::/", "", {"memory.max": 1000}, None),
    "garbage": ("\n::\n0::/", f"cgroup2 -\n{V2}", {"memory.max": "-1", "memory.high/x": ""}, None),
}


@pytest.mark.parametrize(("cgroup", "mounts", "files", "source"), CASES.values(), ids=CASES)
def test_the_lowest_limit_counts(tmp_path, cgroup, mounts, files, source):
    proc = {
        "self/cgroup": cgroup,
        "self/mountinfo": mounts,
        "meminfo": f"MemTotal:   {MACHINE >> 10} kB\nMemFree: 1 kB",
    }
    for folder, contents in (("proc", proc), ("sys/fs/cgroup", files)):
        for name, content in contents.items():
            (tmp_path / folder / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / folder / name).write_bytes(os.fsencode(f"{content}\n"))
    of_the_machine = MemoryLimit(MACHINE, tmp_path / "proc/meminfo")
    assert memory_limit(tmp_path) == (
        MemoryLimit(1000, tmp_path / "sys/fs/cgroup" / source) if source else of_the_machine
    )


def test_without_proc_no_limit_is_known(tmp_path):
    assert memory_limit(tmp_path) is None
