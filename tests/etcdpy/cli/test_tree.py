"""`etcdpyctl tree`."""

from __future__ import annotations

from etcdpy.client import Client
from tests.support.forking import ETCDPYCTL, run


def test_a_tree_has_one_line_for_each_key(etcd: Client) -> None:
    etcd.set("/odd/a\nb", "line 1\nline 2\x1b[2J")
    etcd.set("/odd/long", "ü" * 100)
    assert run(ETCDPYCTL, "tree", "/odd").stdout.splitlines() == [
        "/odd",
        r"├── a\nb = line 1\nline 2\x1b[2J",
        f"└── long = {'ü' * 60}… (100 characters)",
    ]


def test_lines_connect_each_key_to_its_directory(etcd: Client) -> None:
    for key in ("/a/1", "/a/2", "/b/1"):
        etcd.set(key, "x")
    assert run(ETCDPYCTL, "tree").stdout.splitlines() == [
        "/",
        "├── a",
        "│   ├── 1 = x",
        "│   └── 2 = x",
        "└── b",
        "    └── 1 = x",
    ]
