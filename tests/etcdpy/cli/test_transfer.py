"""`etcdpyctl export` and `etcdpyctl import`."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from etcdpy.cli.more import commands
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


def test_a_key_keeps_its_ttl(etcd: Client) -> None:
    etcd.set("/a", "1", ttl=1000)
    exported = run(ETCDPYCTL, "export").stdout
    etcd.delete("/a")
    assert run(ETCDPYCTL, "import", input=f"\n{exported}").returncode == 0
    assert 800 < (etcd.get("/a").ttl or 0) <= 1000


@pytest.mark.parametrize("line", ["[]", '{"key": "/b"}', '{"key": 1, "value": ""}', '{"key": "/b", "dir": "no"}'])
def test_a_file_with_an_invalid_line_changes_nothing(etcd: Client, line: str) -> None:
    done = CliRunner().invoke(commands, ["import"], input=f'{{"key": "/a", "value": "1"}}\n{line}\n')
    assert (done.exit_code, done.stderr) == (1, f"Error: line 2 is not an exported key: {line}\n")
    assert etcd.ls("/") == []
