"""The disk space for a store of constant size, whose keys are rewritten and compacted again and again."""

from __future__ import annotations

import contextlib
import random
import threading
from base64 import b64encode
from collections.abc import Generator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from .address import Address
from .errors import BenchError
from .scale import Scale
from .servers import Product, plan, run

REWRITES = 15
_VALUES_PER_MIB = 10
_SAMPLE_SECONDS = 0.02


def disk_space(product: Product, directory: Path, scale: Scale) -> Generator[tuple[str, float], None, None]:
    """One member, because each member has the same files."""
    is_over = threading.Event()
    with run(plan(product, directory, members=1)) as cluster, ThreadPoolExecutor() as threads:
        [member] = cluster.members
        peak = threads.submit(_peak, member.data_dir, is_over)
        try:
            for _ in range(1 + REWRITES):
                _write_and_compact(member.address, scale.constant_mib)
        finally:
            is_over.set()
    yield "disk.peak.MiB", peak.result() / (1 << 20)


def _write_and_compact(address: Address, mebibytes: int) -> None:
    value = b64encode(random.randbytes((1 << 20) // _VALUES_PER_MIB)).decode()
    keys = (b64encode(b"%d" % number).decode() for number in range(mebibytes * _VALUES_PER_MIB))
    revision = max(_revision_after(address, "put", {"key": key, "value": value}) for key in keys)
    _revision_after(address, "compaction", {"revision": revision, "physical": True})


def _revision_after(address: Address, method: str, request: object) -> int:
    response = address.post_json(f"/v3/kv/{method}", request, timeout_seconds=10)
    if "header" not in response:
        raise BenchError(f"{method} failed: {response}")
    return int(response["header"]["revision"])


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
