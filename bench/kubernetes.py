"""What a member needs while it serves an idle Kubernetes control plane, which keeps about 189 connections open."""

from __future__ import annotations

import contextlib
import shutil
import subprocess
import time
from collections.abc import Generator, Iterator
from pathlib import Path

from examples.kube.control_plane import ControlPlane

from .errors import BenchError
from .files import CONDA_PROGRAMS
from .scale import Scale
from .servers import Product, free_ports, plan, run
from .usage import cpu_seconds

_START_SECONDS = 90.0


def idle(product: Product, directory: Path, scale: Scale) -> Generator[tuple[str, float], None, None]:
    """The figures are those of the member that needs most."""
    with run(plan(product, directory)) as cluster:
        plane = ControlPlane(directory, free_ports(1)[0], _program)
        with _running(plane.api_server([member.address.url for member in cluster.members])):
            deadline = time.monotonic() + _START_SECONDS
            while not plane.is_ready():
                if time.monotonic() > deadline:
                    raise BenchError("kube-apiserver is not ready in time")
                time.sleep(0.5)
            with _running(plane.controller_manager()):
                time.sleep(2 * scale.seconds)  # the controllers create their first objects
                before, seconds = [cpu_seconds([member]) for member in cluster.members], 4 * scale.seconds
                time.sleep(seconds)
                used = max(cpu_seconds([member]) - old for member, old in zip(cluster.members, before, strict=True))
                yield "kube.cpu.%", 100 * used / seconds
                yield "kube.resident.MiB", cluster.resident_bytes() / 2**20


def _program(name: str) -> str:
    found = shutil.which(name, path=CONDA_PROGRAMS) or shutil.which(name)
    if found is None:
        raise BenchError(f"no `{name}`: make programs")
    return found


@contextlib.contextmanager
def _running(command: list[str]) -> Iterator[None]:
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.kill()
