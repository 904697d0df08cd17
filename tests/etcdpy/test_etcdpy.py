"""The small modules of the package: the entry point, and the version of etcd."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from etcdpy.etcd_version import CLUSTER_VERSION, ETCD_VERSION


def test_the_version_of_the_cluster_is_that_of_etcd_without_its_patch_level() -> None:
    assert CLUSTER_VERSION.split(".") == [*ETCD_VERSION.split(".")[:2], "0"]


def test_a_missing_package_is_named(tmp_path: Path) -> None:
    code = "import sys; sys.modules['uvloop'] = None; from etcdpy.__main__ import main; sys.exit(main([]))"
    ended = subprocess.run([sys.executable, "-c", code], cwd=tmp_path, capture_output=True, text=True, timeout=30)
    assert ended.returncode == 1
    assert ended.stderr.startswith("etcdpy: the server needs packages of the extra `server` that are not installed")
    assert ended.stderr.endswith(" -m pip install uvloop\n")
