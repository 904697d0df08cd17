"""Compiles a checkout's hot modules into build/compiled: `python -m tools.compile`.

With `--in-background`, as `make run` calls it, the build uses only processor time that no other process needs.
With `--if-possible`, a machine without a compiler is no error, because the plain sources work, too.
With `--guided`, as for a wheel, GCC optimises with a profile: it builds instrumented modules, `tools.training` runs
them, and it builds again.

A build works on a copy of the sources, and the finished modules replace the old ones as a whole. So an unfinished build
is never used, and edits during a build don't get into it. Only one build runs at a time; a second one waits.
"""

from __future__ import annotations

import fcntl
import os
import re
import runpy
import shlex
import shutil
import signal
import subprocess
import sys
import sysconfig
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from modulefinder import ModuleFinder
from pathlib import Path

from cluster.process.forked import take_lowest_priority
from etcdpy.base import system
from etcdpy.base.compiled import CHECKOUT, MADE_OF, PACKAGES, CompiledModules, directory, fingerprint, is_fresh

_ENTRY = "etcdpy/__main__.py"
"""The server's first module."""

_RECIPE = ("setup.py", "tools/extensions.py")
"""They say what is compiled, and how."""

_NEVER_COMPILED = ["etcdpy.registry"]
"""The server imports these packages, but no compiled module does. So their edits need no new build."""

_NOT_COMPILED = "Not compiled, so the plain sources run, slower"

GUIDED = "guided"
"""An empty file next to the modules of a guided build."""

_INSTRUMENT = "-fprofile-generate"
_USE_PROFILE = "-fprofile-use -fprofile-correction -fprofile-partial-training"
"""Threads make the counts inexact. Code that the training misses is optimised as usual, not for size."""

_NO_MAIN_PROFILE = re.compile(r"__native\w*\.gcda.*missing-profile")
"""GCC's warning, in any language, for a part of the library. The loader of a module that the training never imports has
no profile either, which does no harm."""

_STEP = "Step "
"""In the log of a guided build, a line that begins so names the step whose output follows."""
_TRAINING = "2 of 3, training"


class _BuildError(Exception):
    """`str()` returns the reason."""


def main(checkout: Path = CHECKOUT) -> int:
    """Returns the exit code."""
    guided = "--guided" in sys.argv and choose_guided()
    if is_built(checkout, guided):
        return 0
    if reason := missing_requirement(checkout):
        print(f"{_NOT_COMPILED}: {reason}", flush=True)
        return 0 if "--if-possible" in sys.argv else 1
    reason = (build_in_background if "--in-background" in sys.argv else build_with_progress)(checkout, guided)
    if reason:
        print(f"{'No guided build' if is_fresh(checkout) else _NOT_COMPILED}: {reason}", flush=True)
    return 1 if reason else 0


def is_built(checkout: Path, guided: bool) -> bool:
    """Whether a build has nothing to do. Guided modules also serve those who ask for ordinary ones."""
    return is_fresh(checkout) and (not guided or (directory(checkout) / GUIDED).exists())


def choose_guided() -> bool:
    """Whether the compiler can make a guided build. If not, this prints a line."""
    compiler = shlex.split(os.environ.get("CC") or sysconfig.get_config_var("CC") or "cc")
    try:
        macros = subprocess.run([*compiler, "-dM", "-E", "-x", "c", os.devnull], capture_output=True, text=True).stdout
    except OSError:
        return False  # `missing_requirement` reports it
    version = re.search(r"__GNUC__ (\d+)", macros)
    if version and int(version[1]) >= 10 and "__clang__" not in macros:
        return True
    print(f"The build is not profile-guided, because {compiler[0]} is not GCC 10 or newer.", flush=True)
    return False


def missing_requirement(checkout: Path) -> str | None:
    """Returns a missing requirement for compiling, or None."""
    reason: str | None = runpy.run_path(str(checkout / "setup.py"))["missing_requirement"]()
    return reason


def build_in_background(checkout: Path, guided: bool = False) -> str | None:
    print("Compiled modules are being built in the background, for the next start.", flush=True)
    run_when_idle()
    signal.signal(signal.SIGTERM, lambda *_: os.killpg(0, signal.SIGKILL))  # ends the compiler, too
    return _install_mypy(checkout) or build(checkout, guided)


def _install_mypy(checkout: Path) -> str | None:
    """Installs what `make run` has left out, so that its members start sooner. Returns the reason if that fails."""
    command = ["make", "--old-file=.venv/ready", ".venv/ready-build"]  # the members are using the former
    done = subprocess.run(command, cwd=checkout, capture_output=True, text=True)
    return f"mypy could not be installed:\n{done.stderr.strip()}" if done.returncode else None


def run_when_idle() -> None:
    """Makes this process use only processor and disk time that no other process needs, in a new session."""
    take_lowest_priority()
    system.schedule_when_idle()


def build_with_progress(checkout: Path, guided: bool = False) -> str | None:
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # Ctrl-C ends the build without a traceback
    ended = threading.Event()
    display = threading.Thread(target=_show_progress, args=(checkout, ended))
    display.start()
    try:
        return build(checkout, guided)
    finally:
        ended.set()
        display.join()


def build(checkout: Path = CHECKOUT, guided: bool = False) -> str | None:
    """Compiles the modules unless they are up to date. Returns the reason if that fails."""
    with only_build(checkout) as lock:
        if is_built(checkout, guided):
            return None
        copy = checkout / "build" / "compiling"
        shutil.rmtree(copy, ignore_errors=True)  # from an interrupted build
        copy_sources(checkout, copy)
        steps = _Steps(copy, _log(checkout), lock)
        try:
            if guided:
                steps.compile_guided()
            else:
                steps.compile()
        except _BuildError as error:
            return str(error)
        _write_made_of(copy)
        _replace(directory(checkout), directory(copy))
        shutil.rmtree(copy)
        return None


class _Steps:
    """The processes of one build, in its copy of the sources. The methods raise _BuildError."""

    def __init__(self, copy: Path, log: Path, lock: int) -> None:
        self._copy, self._log, self._lock = copy, log, lock
        log.write_text("")

    def compile_guided(self) -> None:
        """GCC keeps a profile next to its object file, so both builds must use the same copy."""
        self._begin("1 of 3, instrumented")
        self.compile(_INSTRUMENT)
        _write_made_of(self._copy)  # otherwise, the members would run the sources
        self._begin(_TRAINING)
        if failure := self._run(["-m", "tools.training"], PYTHONPATH=str(self._copy.absolute())):
            raise _BuildError(f"the training failed: {failure[-1]}")
        self._begin("3 of 3, guided")
        self.compile(_USE_PROFILE)
        if _NO_MAIN_PROFILE.search(_last_step(self._log)[1]):
            raise _BuildError("the training left no profile of the compiled modules")
        (directory(self._copy) / GUIDED).touch()

    def compile(self, flags: str = "") -> None:
        """setuptools adds CPPFLAGS to the usual flags of both compiler and linker, whereas CFLAGS would replace them.
        A profile fits only the same C code, so the order of mypyc's sets is fixed."""
        command = ["setup.py", "build_ext", "--force", "--build-lib", str(directory(self._copy))]
        flags = f"{os.environ.get('CPPFLAGS', '')} {flags}".strip()
        if failure := self._run(command, CPPFLAGS=flags, PYTHONHASHSEED="0"):
            raise _BuildError(next((line for line in failure if " error: " in line), failure[-1]))

    def _begin(self, step: str) -> None:
        with self._log.open("a") as log:
            print(f"\n{_STEP}{step}", file=log)

    def _run(self, arguments: list[str], **variables: str) -> list[str] | None:
        """Runs Python. If that fails, returns the lines of its output."""
        command, environment = [sys.executable, "-u", *arguments], {**os.environ, **variables}
        with self._log.open("a") as log:
            # The compiler's process holds the lock, too. So if this process is killed, no second build can start.
            done = subprocess.run(
                command, cwd=self._copy, env=environment, stdout=log, stderr=log, pass_fds=[self._lock]
            )
        return (_last_step(self._log)[1].splitlines() or ["no reason given"]) if done.returncode else None


def _last_step(log: Path) -> tuple[str, str]:
    """The name and the output of the last step in the log. The only step of an ordinary build has no name."""
    _, found, rest = (log.read_text(errors="replace") if log.exists() else "").rpartition(f"\n{_STEP}")
    name, _, output = rest.partition("\n")
    return (name, output) if found else ("", rest)


def progress(checkout: Path) -> str:
    """What the running build does."""
    name, output = _last_step(_log(checkout))
    if name == _TRAINING:
        return f"step {name}"
    reports = ["translating to C", *re.findall(r"\d+ of \d+ parts are compiled", output)]
    work = "linking the modules" if "building '" in output else reports[-1]
    return f"step {name}: {work}" if name else work


def _show_progress(checkout: Path, ended: threading.Event) -> None:
    """On a terminal, updates one line every second. Otherwise, prints a line for each step."""
    began, shown = time.monotonic(), ""
    while not ended.wait(1):
        step = progress(checkout)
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
    for package in (*PACKAGES, "tools"):
        if (checkout / package).is_dir():  # the soak test also copies releases that have no tools/
            shutil.copytree(checkout / package, copy / package, ignore=shutil.ignore_patterns("__pycache__"))
    shutil.copy(checkout / "setup.py", copy)


def _write_made_of(copy: Path) -> None:
    """Writes the fingerprint next to the compiled modules, and syncs all files, because a power cut must not leave a
    partial build."""
    files = dependencies(copy)
    (directory(copy) / MADE_OF).write_text("\n".join([fingerprint(copy, files), *files]))
    for file in filter(Path.is_file, directory(copy).rglob("*")):
        with file.open("rb") as written:
            system.sync(written.fileno())


def dependencies(checkout: Path) -> list[str]:
    """The modules that the server and the compiled modules import, because compiled code depends on types in other
    modules."""
    finder = ModuleFinder([str(checkout)], excludes=_NEVER_COMPILED)
    finder.run_script(str(checkout / _ENTRY))
    for name in CompiledModules(directory(checkout)).files:
        if name.split(".")[0] in PACKAGES:  # not mypyc's shared library
            finder.import_hook(name)
    found = (getattr(module, "__file__", None) for module in finder.modules.values())
    return [*_RECIPE, *sorted(os.path.relpath(file, checkout) for file in found if file)]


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
