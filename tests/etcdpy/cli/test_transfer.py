"""`etcdpyctl export` and `etcdpyctl import`."""

from __future__ import annotations

from pathlib import Path

from etcdpy.client import Client
from tests.support.forking import ETCDPYCTL, run


def test_export_and_import(etcd: Client, tmp_path: Path) -> None:
    etcd.set("/dir/a", 'line 1\n"ü"')
    etcd.mkdir("/dir/empty")
    file = tmp_path / "keys"
    assert run(ETCDPYCTL, "export", "/dir", "-o", file).returncode == 0
    exported = file.read_text()
    assert run(ETCDPYCTL, "export", "/nope", "-o", file).returncode == 1
    assert file.read_text() == exported, "a failed export keeps the earlier file"
    etcd.delete("/dir", recursive=True)
    assert run(ETCDPYCTL, "import", file).stdout == "Imported 3 keys\n"
    assert [(node.key, node.value) for node in etcd.ls("/dir")] == [("/dir/a", 'line 1\n"ü"'), ("/dir/empty", None)]
