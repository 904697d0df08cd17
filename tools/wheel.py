"""Builds a compiled wheel of a checkout into dist/: `python -m tools.wheel`.

The wheel gets the modules of build/compiled, so the compiler runs only if they are outdated or not profile-guided.
auditwheel finds out which C library they need, and gives the wheel the manylinux tag with which pip installs it on
other machines.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path
from tempfile import TemporaryDirectory

from etcdpy.base.compiled import CHECKOUT, MADE_OF, directory, is_fresh
from tools.compile import GUIDED, build_with_progress, choose_guided, copy_sources, is_built, missing_requirement

_METADATA = ("pyproject.toml", "README.md", "LICENSE")


class WheelError(Exception):
    """`str()` returns the reason."""


def main(checkout: Path = CHECKOUT) -> int:
    """Prints the wheel's path."""
    try:
        _compile(checkout)
        print(os.path.relpath(pack(checkout, checkout / "dist")))
    except WheelError as error:
        print(f"No wheel was built: {error}", file=sys.stderr)
        return 1
    return 0


def _compile(checkout: Path) -> None:
    guided = choose_guided()
    if is_built(checkout, guided):
        return
    if reason := missing_requirement(checkout) or build_with_progress(checkout, guided):
        raise WheelError(reason)


def pack(checkout: Path, dist: Path) -> Path:
    """Makes a wheel of the sources and their compiled modules. It replaces etcdpy's other wheels in `dist`, so that
    `dist/*.whl` is one file. Raises WheelError."""
    with TemporaryDirectory() as temporary:
        copy, built, repaired = (Path(temporary, name) for name in ("source", "built", "repaired"))
        _copy_with_modules(checkout, copy)
        pip = ["pip", "wheel", "--no-build-isolation", "--no-deps", "--no-index", "--no-cache-dir"]
        _run([*pip, f"--wheel-dir={built}", str(copy)], ETCDPY_COMPILED_MODULES=str(directory(copy)))
        _run(["auditwheel", "repair", f"--wheel-dir={repaired}", *map(str, built.iterdir())])
        (wheel,) = repaired.iterdir()
        dist.mkdir(exist_ok=True)
        for old in dist.glob("etcdpy-*.whl"):
            old.unlink()
        return Path(shutil.copy(wheel, dist))


def _copy_with_modules(checkout: Path, copy: Path) -> None:
    copy_sources(checkout, copy)
    for name in _METADATA:
        shutil.copy(checkout / name, copy)
    shutil.copytree(directory(checkout), directory(copy))
    if not is_fresh(copy):
        raise WheelError("the sources have changed since they were compiled. Run this command again.")
    (directory(copy) / MADE_OF).unlink()
    (directory(copy) / GUIDED).unlink(missing_ok=True)


def _run(module: list[str], **variables: str) -> None:
    """auditwheel looks for patchelf on the PATH, which needn't have this environment's programs."""
    path = os.pathsep.join([sysconfig.get_path("scripts"), *os.get_exec_path()])
    environment = {**os.environ, "PATH": path, **variables}
    done = subprocess.run([sys.executable, "-m", *module], env=environment, capture_output=True, text=True)
    if done.returncode:
        raise WheelError(f"{module[0]} failed:\n{done.stdout}{done.stderr}".rstrip())


if __name__ == "__main__":
    sys.exit(main())
