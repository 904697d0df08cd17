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
