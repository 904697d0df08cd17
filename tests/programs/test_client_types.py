"""A user's program under `mypy --strict`, which also reports each `ignore` that is not needed."""

import subprocess
import sys
from pathlib import Path

PROGRAM = """
from etcdpy.client import Clinet  # type: ignore[attr-defined]
from etcdpy.client.v3 import Delet  # type: ignore[attr-defined]
from etcdpy.client.v3 import AsyncCache, AsyncClient, AsyncHeldLease, AsyncHeldLock, AsyncWatch
from etcdpy.client.v3 import Cache, Client, Delete, HeldLease, HeldLock, Put, Watch

def blocking(etcd: Client) -> tuple[HeldLock, HeldLease, Watch, Cache]:
    operations = [Put("/a", "1"), Delete("/b")]
    etcd.transaction(then=operations)
    return etcd.lock("/l"), etcd.lease(), etcd.watch("/w"), etcd.cache("/c", on_change=print)

def with_asyncio(etcd: AsyncClient) -> tuple[AsyncHeldLock, AsyncHeldLease, AsyncWatch, AsyncCache]:
    return etcd.lock("/l"), etcd.lease(), etcd.watch("/w"), etcd.cache("/c")
"""


def test_a_right_program_passes_and_a_misspelt_import_fails(tmp_path):
    command = [sys.executable, "-m", "mypy", "--strict", "--config-file=", "--follow-imports=silent", "-c", PROGRAM]
    root = Path(__file__).parents[2]
    ended = subprocess.run([*command, f"--cache-dir={tmp_path}"], cwd=root, capture_output=True, text=True)
    assert ended.returncode == 0, ended.stdout + ended.stderr
