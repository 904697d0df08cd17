"""The parts of the C code, and how many of them compile at once."""

import random
import threading
from pathlib import Path
from unittest.mock import Mock

import pytest
from setuptools import Distribution, Extension

from tools.extensions import PART_BYTES, BuildInParts, in_parts
from tools.jobs import jobs

GIB = 1 << 30


@pytest.mark.parametrize("seed", range(5))
def test_each_file_is_in_one_part_and_only_a_single_file_exceeds_a_part_s_size(seed):
    draw = random.Random(seed)
    sizes = {f"{number}.c": int(draw.expovariate(3 / PART_BYTES)) for number in range(200)}
    parts = list(in_parts(sizes))
    assert [file for part in parts for file in part] == list(sizes)
    assert all(len(part) == 1 or 0 < sum(map(sizes.get, part)) <= PART_BYTES for part in parts)
    assert len(parts) <= 2 * sum(sizes.values()) / PART_BYTES + 1


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({"v2/pod/app/cpu.max": "max 100000", "v2/pod/app/memory.max": "max"}, 64),
        ({"v2/pod/app/cpu.max": "250000 100000"}, 3),
        ({"v2/pod/app/cpu.max": "800000 100000", "v2/pod/cpu.max": "50000 100000"}, 1),
        ({"v1/app/cpu.cfs_quota_us": "400000", "v1/app/cpu.cfs_period_us": "100000"}, 4),
        ({"v1/app/cpu.cfs_quota_us": "-1", "v1/app/cpu.cfs_period_us": "100000"}, 64),
        ({"v2/pod/memory.max": GIB}, 2),
        ({"v2/pod/memory.max": GIB // 4}, 1),
        ({"proc/meminfo": "MemTotal: 99000000 kB\nMemAvailable: 1500000 kB"}, 3),
    ],
)
def test_the_compilers_fit_a_container_on_a_large_host(files, expected, tmp_path, monkeypatch):
    monkeypatch.setattr("os.sched_getaffinity", lambda _: set(range(64)))
    mounts = "1 0 0:1 / /v2 rw - cgroup2 none rw\n2 0 0:2 / /v1 rw - cgroup none rw,cpu,cpuacct"
    proc = {"proc/self/cgroup": "1:cpu,cpuacct:/app\n0::/pod/app", "proc/self/mountinfo": mounts}
    for name, text in (proc | files).items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")
    assert jobs(tmp_path) == expected


def test_as_many_compilers_as_fit_run_side_by_side_and_all_parts_are_linked(tmp_path, monkeypatch, capsys):
    def compile_part(files, *_, **__):
        compilers.add(threading.get_ident())
        together.wait(20)
        return [Path(*files).read_text()]

    compilers, together = set(), threading.Barrier(3)
    names = [*(f"__native_{letter}.c" for letter in "abcde"), "runtime.c"]
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("tools.extensions.jobs", lambda: 3)
    monkeypatch.setattr("tools.extensions.PART_BYTES", 1)
    Path("build").mkdir()
    for name in names:
        Path("build", name).write_text(";")
    library, command = Extension("library", [f"build/{name}" for name in names]), BuildInParts(Distribution())
    command.extensions, command.compiler, command.build_extension = [library], Mock(compile=compile_part), Mock()
    command.build_extensions()
    assert len(compilers) == 3
    assert (library.sources, library.extra_objects) == ([], [f'#include "{name}"\n' for name in names])
    assert "6 of 6 parts are compiled" in capsys.readouterr().out
