"""The disk space for a store of constant size, whose keys are rewritten and compacted again and again."""

from __future__ import annotations

import contextlib
import random
import threading
from collections.abc import Generator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from etcdpy.client.v3 import Client, EtcdError

from .errors import BenchError
from .scale import Scale
from .servers import Product, plan, run

REWRITES = 12
_VALUES_PER_MIB = 4
_SAMPLE_SECONDS = 0.02


def disk_space(product: Product, directory: Path, scale: Scale) -> Generator[tuple[str, float], None, None]:
    """One member, because each member has the same files."""
    is_over = threading.Event()
    with run(plan(product, directory, members=1)) as cluster, ThreadPoolExecutor() as threads:
        [member] = cluster.members
        peak = threads.submit(_peak, member.data_dir, is_over)
        try:
            with Client(member.address.url, timeout=10) as client:
                for _ in range(1 + REWRITES):
                    _write_and_compact(client, scale.constant_mib)
        except EtcdError as error:
            raise BenchError(str(error)) from error
        finally:
            is_over.set()
    yield "disk.peak.MiB", peak.result() / (1 << 20)


def _write_and_compact(client: Client, mebibytes: int) -> None:
    value = random.randbytes((1 << 20) // _VALUES_PER_MIB)
    revision = max(client.put(str(number), value) for number in range(mebibytes * _VALUES_PER_MIB))
    client.call("KV.Compact", revision=revision, physical=True)


def _peak(directory: Path, is_over: threading.Event) -> int:
    peak = 0
    while not is_over.wait(_SAMPLE_SECONDS):
        peak = max(peak, _allocated_bytes(directory))
    return peak


def _allocated_bytes(directory: Path) -> int:
    """As `du` counts them: with reserved space, and without holes."""
    blocks = {}
    for path in directory.rglob("*"):
        with contextlib.suppress(FileNotFoundError):
            status = path.stat()
            blocks[status.st_ino] = status.st_blocks
    return 512 * sum(blocks.values())
