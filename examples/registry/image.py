"""Makes a Docker image of this machine's own programs, so that no download is needed."""

from __future__ import annotations

import subprocess
import tarfile
from collections.abc import Sequence
from pathlib import Path

ROOT = ("/bin", "/lib", "/lib64", "/sbin", "/tmp")
"""Links to directories in /usr, and the directory for temporary files. Programs need them, but no package has them."""
GENERATED = {"ca-certificates": "/etc/ssl/certs/ca-certificates.crt"}
"""A package's script writes this file, so its list lacks it. Newer versions of pip don't start without it."""


def make_image(name: str, packages: Sequence[str], changes: Sequence[str] = (), docker: str | None = None) -> None:
    """Imports the files of Debian packages, and of all packages that they need. `changes` are instructions of a
    Dockerfile. `docker` is the address of the daemon."""
    command = ["docker", *([f"--host={docker}"] if docker else []), "import", *(f"--change={one}" for one in changes)]
    importing = subprocess.Popen([*command, "-", name], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL)
    with importing, tarfile.open(fileobj=importing.stdin, mode="w|") as archive:
        for file in (*ROOT, *_files(_with_dependencies(packages))):
            archive.add(file, recursive=False)
    if importing.returncode:
        raise subprocess.CalledProcessError(importing.returncode, importing.args)


def _with_dependencies(packages: Sequence[str]) -> list[str]:
    command = ["apt-cache", "depends", "--recurse", "--installed", "--important", *packages]
    lines = subprocess.run(command, capture_output=True, text=True, check=True).stdout.splitlines()
    return [line for line in lines if line[0].isalnum()]  # the others describe these packages


def _files(packages: Sequence[str]) -> list[str]:
    """The installed files of these packages, each with its real path: /lib/x is in /usr/lib."""
    listed = subprocess.run(["dpkg-query", "--listfiles", *packages], capture_output=True, text=True).stdout
    paths = {Path(line) for line in listed.splitlines() if line.startswith("/") and line != "/."}
    paths |= {Path(file) for package, file in GENERATED.items() if package in packages}
    real = {str(path.parent.resolve() / path.name) for path in paths if path.is_symlink() or path.exists()}
    return sorted(real - set(ROOT))
