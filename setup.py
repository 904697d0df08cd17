"""Compiles the performance-critical modules with mypyc, for wheels and for `make compiled`.

An editable install stays plain Python. If compiling fails, pip installs only the plain sources, which work the same but
slower. See docs/decisions/0005-compiled-hot-modules.md for the reasons.
"""

from __future__ import annotations

import importlib.util
import os
import shlex
import shutil
import sys
import sysconfig
from pathlib import Path
from typing import Any

from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext

HOT = {
    "raft": "candidate confchange config errors follower leader log messages progress quorum raft rawnode read_only"
    " step storage tracker unstable",
    "cluster": "applier calls clock codec command_queue node packing proposals reads ready window",
    "cluster/elections": "slow_commands",
    "cluster/members": "cluster_version membership",
    "cluster/storage": "disk durable flusher measured_disk syncer",
    "cluster/storage/wal": "entries record repair segment wal",
    "cluster/transport": "frame inbound outbound stats transport",
    "etcdpy/server": "cluster_service histogram quota snapshot_rows sorting",
    "etcdpy/server/etcd_files/bbolt": "reader writer",
    "etcdpy/server/etcd_files/snapshot": "file kv_hash versions writing",
    "etcdpy/base/golang": "form json_string path quote",
    "etcdpy/server/grpc": "call connection head header_repair hpack http2 inbox outbox pings plain_stream",
    "etcdpy/server/http": "connection direct guard head link output parser request responses stream two_threads wire",
    "etcdpy/server/login": "credentials policy rate_limit verifier",
    "etcdpy/server/member": "commands data_hash events state_machine",
    "etcdpy/server/monitoring": "sources",
    "etcdpy/server/process": "memory record scheduler work",
    "etcdpy/base/protocol": "framing",
    "etcdpy/server/v2": "errors service state_machine",
    "etcdpy/server/v2/api": "counters keys parse reads render watch",
    "etcdpy/server/v2/auth": "access_control check model",
    "etcdpy/server/v2/store": "event event_history frozen key_node listing snapshot stats store ttl_heap"
    " watcher watcher_hub",
    "etcdpy/server/v3": "checks renewals service state_machine",
    "etcdpy/server/v3/auth": "model permissions tokens",
    "etcdpy/server/v3/gateway": "gateway json_codec key_values requests responses",
    "etcdpy/server/v3/grpc": "events inspection kv_requests kv_responses records service small_messages wire",
    "etcdpy/server/v3/rpc": "access admission call counters dispatch keep_alive kv kv_requests streams watch",
    "etcdpy/server/v3/store": "compaction comparisons counters frozen history keyspace leases milestones ranges"
    " record runs"
    " range_chunks slices snapshot sorted_records state_hash store transaction unread watch_index watcher watches",
    "etcdpy/server/web": "sizes",
}
"""The modules that handle requests, messages between members, and starts: a directory, and names in it.
The commands of v2 and v3 stay plain Python, because mypyc drops the annotations from which their checks follow."""

MYPY_OPTIONS = ["--config-file=", "--ignore-missing-imports", "--cache-dir=build/mypy"]
"""Not strict like `make check`, because pip builds in an environment without the dependencies."""

COMPILER_OPTIONS = [
    "-fvisibility=hidden",  # otherwise, each function may be replaced at run time, and none is inlined
    "-fno-plt",  # calls into the interpreter need one jump less
    "-Wno-misleading-indentation",  # this check reads the C file again and again, a third of the time of a build
]


def hot_modules() -> list[Any]:
    """Raises SystemExit with the reason if compiling is impossible here."""
    files = hot_files()
    if missing := missing_requirement():
        raise SystemExit(missing)
    from mypyc.build import mypycify

    # A single C file is slow to compile, but lets the compiler inline functions across modules.
    modules = mypycify([*MYPY_OPTIONS, *files], opt_level="3", debug_level="0", group_name="etcdpy")
    for module in modules:
        module.extra_compile_args = [*module.extra_compile_args, *COMPILER_OPTIONS]
    return modules


def hot_files(checkout: Path = Path()) -> list[str]:
    """Raises FileNotFoundError for a name without a file: otherwise, a moved module would run uncompiled and slowly."""
    files = [f"{folder}/{name}.py" for folder, names in HOT.items() for name in names.split()]
    if missing := [file for file in files if not (checkout / file).is_file()]:
        raise FileNotFoundError(f"HOT in setup.py names modules that don't exist: {' '.join(missing)}")
    return files


def missing_requirement() -> str | None:
    compiler = shlex.split(os.environ.get("CC") or sysconfig.get_config_var("CC") or "cc")[0]
    needed = {
        "mypyc (pip install mypy) is": importlib.util.find_spec("mypyc"),
        f"a C compiler ({compiler}) is": shutil.which(compiler),
        "Python's C headers (python3-dev) are": Path(sysconfig.get_path("include"), "Python.h").is_file(),
    }
    return next((f"{name} missing" for name, found in needed.items() if not found), None)


class CopyCompiledModules(build_ext):
    """For `make wheel`: takes the result of an earlier `build_ext`."""

    def run(self) -> None:
        shutil.copytree(os.environ["ETCDPY_COMPILED_MODULES"], self.build_lib, dirs_exist_ok=True)


def main() -> None:
    """pip compiles only with ETCDPY_COMPILE=1, because the client needs no compiled modules."""
    if "build_ext" in sys.argv:
        setup(ext_modules=hot_modules())
    elif "ETCDPY_COMPILED_MODULES" in os.environ:  # an extension gives the wheel the tags of this Python and machine
        setup(ext_modules=[Extension("etcdpy__mypyc", [])], cmdclass={"build_ext": CopyCompiledModules})
    elif os.environ.get("ETCDPY_COMPILE") != "1":
        setup()
    elif "bdist_wheel" in sys.argv:
        try:
            setup(ext_modules=hot_modules())
        except SystemExit as reason:
            print(f"etcdpy: installed as plain Python, because compiling failed: {reason}", file=sys.stderr)
            setup()
    else:
        setup(setup_requires=["mypy"])  # tells pip what the build needs


if __name__ == "__main__":
    main()
