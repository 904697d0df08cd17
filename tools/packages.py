"""Installs the packages of a lock file into this environment, quickly: `python -m tools.packages FILE`.

pip examines every file that a project has ever published, 50,000 for our packages, which would be most of the first
`make run`. uv installs the same files ten times as fast, but doesn't read pip's configuration. So pip does the work if
it is told where to get packages, for example with `index-url`, and also if uv fails. Both check the hashes.
"""

from __future__ import annotations

import fcntl
import re
import shutil
import subprocess
import sys
import sysconfig
from importlib.util import find_spec
from pathlib import Path
from typing import Final

_PIP: Final = (sys.executable, "-m", "pip", "--disable-pip-version-check")
_LOCKED: Final = ("install", "--quiet", "--no-compile", "--require-hashes", "--no-deps", "--requirement")
_OWN_SOURCE: Final = re.compile(r"^\S+\.((extra-)?index-url|no-index|no-binary|proxy)=", re.MULTILINE)


def install(lock: Path) -> int:
    """Returns the exit code. It waits for another installation, such as that in the background of `make run`."""
    packages = Path(sysconfig.get_path("purelib"))
    with (packages / ".installing").open("w") as only_one:
        fcntl.flock(only_one, fcntl.LOCK_EX)
        _forget_unfinished(packages)
        return _install_missing(lock)


def _forget_unfinished(packages: Path) -> None:
    """Lets a package be installed again if Ctrl-C has left only a part of it. pip and uv take it for installed as soon
    as it has metadata. But both write the file INSTALLER only after all its modules and scripts."""
    for metadata in packages.glob("*.dist-info"):
        if not (metadata / "INSTALLER").exists():
            shutil.rmtree(metadata)


def _install_missing(lock: Path) -> int:
    configuration = subprocess.run([*_PIP, "config", "list"], capture_output=True, text=True).stdout
    if not _OWN_SOURCE.search(configuration) and _install_with_uv(lock):
        return 0
    return subprocess.run([*_PIP, *_LOCKED, lock]).returncode


def _install_with_uv(lock: Path) -> bool:
    """Whether it has worked. The errors are left to pip, which then meets the same problem, or none."""
    if not find_spec("uv") and (entry := re.search(r"^uv==.*\n( .*\n)*", lock.read_text(), re.MULTILINE)):
        subprocess.run([*_PIP, *_LOCKED, "/dev/stdin"], input=entry[0], capture_output=True, text=True)
    command = [sys.executable, "-m", "uv", "pip", *_LOCKED, str(lock), f"--python={sys.executable}"]
    return subprocess.run(command, capture_output=True).returncode == 0


if __name__ == "__main__":
    sys.exit(install(Path(sys.argv[1])))
