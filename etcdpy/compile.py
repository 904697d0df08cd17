"""Compiles a checkout's hot modules into build/compiled: `python -m etcdpy.compile`.

With `--in-background`, as `make run` calls it, the build uses only processor time that no other process needs.

A build works on a copy of the sources, and the finished modules replace the old ones as a whole. So an unfinished build
is never used, and edits during a build don't get into it. Only one build runs at a time; a second one waits.
"""

from __future__ import annotations

import fcntl
import os
import runpy
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from modulefinder import ModuleFinder
from pathlib import Path

from cluster.forked import take_lowest_priority
from etcdpy.compiled import CHECKOUT, MADE_OF, PACKAGES, CompiledModules, directory, fingerprint, is_fresh

_ENTRY = "etcdpy/__main__.py"
"""The server's first module."""

_NEVER_COMPILED = ["etcdpy.registry"]
"""The server imports these packages, but no compiled module does. So their edits need no new build."""

_NOT_COMPILED = "Not compiled, so the plain sources run, slower"


def main(checkout: Path = CHECKOUT) -> int:
    """Returns the exit code. It is also 0 if this machine can't compile, because the plain sources work, too."""
    if is_fresh(checkout):
        return 0
    if reason := missing_requirement(checkout):
        print(f"{_NOT_COMPILED}: {reason}", flush=True)
        return 0
    reason = build_in_background(checkout) if "--in-background" in sys.argv else build_with_progress(checkout)
    if reason:
        print(f"{_NOT_COMPILED}: {reason}", flush=True)
    return 1 if reason else 0


def missing_requirement(checkout: Path) -> str | None:
    """Returns a missing requirement for compiling, or None."""
    reason: str | None = runpy.run_path(str(checkout / "setup.py"))["missing_requirement"]()
    return reason


def build_in_background(checkout: Path) -> str | None:
    print("Compiled modules are being built in the background, for the next start.", flush=True)
    run_when_idle()
    signal.signal(signal.SIGTERM, lambda *_: os.killpg(0, signal.SIGKILL))  # ends the compiler, too
    return build(checkout)


def run_when_idle() -> None:
    """Makes this process use only processor and disk time that no other process needs, in a new session."""
    take_lowest_priority()
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))


def build_with_progress(checkout: Path) -> str | None:
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # Ctrl-C ends the build without a traceback
    ended = threading.Event()
    display = threading.Thread(target=_show_progress, args=(checkout, ended))
    display.start()
    try:
        return build(checkout)
    finally:
        ended.set()
        display.join()


def build(checkout: Path = CHECKOUT) -> str | None:
    """Compiles the modules unless they are up to date. Returns the reason if that fails."""
    with only_build(checkout) as lock:
        if is_fresh(checkout):
            return None
        copy = checkout / "build" / "compiling"
        shutil.rmtree(copy, ignore_errors=True)  # from an interrupted build
        copy_sources(checkout, copy)
        command = [sys.executable, "-u", "setup.py", "build_ext", "--build-lib", str(directory(copy))]
        with _log(checkout).open("w") as log:
            # The compiler's process holds the lock, too. So if this process is killed, no second build can start.
            done = subprocess.run(command, cwd=copy, stdout=log, stderr=log, pass_fds=[lock])
        if done.returncode:
            lines = _log(checkout).read_text().splitlines() or ["no reason given"]
            return next((line for line in lines if " error: " in line), lines[-1])
        _write_made_of(copy)
        _replace(directory(checkout), directory(copy))
        shutil.rmtree(copy)
        return None


def _show_progress(checkout: Path, ended: threading.Event) -> None:
    """On a terminal, updates one line every second. Otherwise, prints a line for each step."""
    began, shown = time.monotonic(), ""
    while not ended.wait(1):
        begun = _log(checkout).read_text().count("building '") if _log(checkout).exists() else 0
        step = {0: "checking types", 1: "the C compiler takes some minutes"}.get(begun, "linking the modules")
        if sys.stdout.isatty():
            print(f"\rCompiling, {time.monotonic() - began:.0f} s: {step:<60}", end="", flush=True)
        elif step != shown:
            print(f"Compiling: {step}", flush=True)
        shown = step
    if shown and sys.stdout.isatty():
        print()


@contextmanager
def only_build(checkout: Path) -> Iterator[int]:
    """Waits until no other build runs. Yields the descriptor that holds the lock."""
    path = checkout / "build" / "lock"
    path.parent.mkdir(exist_ok=True)
    with path.open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield lock.fileno()


def copy_sources(checkout: Path, copy: Path) -> None:
    for package in PACKAGES:
        shutil.copytree(checkout / package, copy / package, ignore=shutil.ignore_patterns("__pycache__"))
    shutil.copy(checkout / "setup.py", copy)


def _write_made_of(copy: Path) -> None:
    """Writes the fingerprint next to the compiled modules, and syncs all files, because a power cut must not leave a
    partial build."""
    files = dependencies(copy)
    (directory(copy) / MADE_OF).write_text("\n".join([fingerprint(copy, files), *files]))
    for file in filter(Path.is_file, directory(copy).rglob("*")):
        with file.open("rb") as written:
            os.fsync(written.fileno())


def dependencies(checkout: Path) -> list[str]:
    """The modules that the server and the compiled modules import, because compiled code depends on types in other
    modules."""
    finder = ModuleFinder([str(checkout)], excludes=_NEVER_COMPILED)
    finder.run_script(str(checkout / _ENTRY))
    for name in CompiledModules(directory(checkout)).files:
        if name.split(".")[0] in PACKAGES:  # not mypyc's shared library
            finder.import_hook(name)
    found = (getattr(module, "__file__", None) for module in finder.modules.values())
    return ["setup.py", *sorted(os.path.relpath(file, checkout) for file in found if file)]


def _replace(old: Path, new: Path) -> None:
    aside = old.with_name("replaced")
    shutil.rmtree(aside, ignore_errors=True)
    if old.exists():
        old.rename(aside)
    new.rename(old)
    shutil.rmtree(aside, ignore_errors=True)


def _log(checkout: Path) -> Path:
    """The output of the running build, or of the last one."""
    return checkout / "build" / "compile.log"


if __name__ == "__main__":
    sys.exit(main())
