"""`etcdpyctl tree`."""

from __future__ import annotations

import re

import click
from click.testing import CliRunner

from etcdpy.cli.more import commands
from etcdpy.client import Client
from tests.support.forking import ETCDPYCTL, run


def test_a_tree_has_one_line_for_each_key(etcd: Client) -> None:
    etcd.set("/odd/a\nb", "line 1\nline 2\x1b[2J")
    etcd.set("/odd/full", "ü" * 60)
    etcd.set("/odd/long", "ü" * 100)
    assert run(ETCDPYCTL, "tree", "/odd").stdout.splitlines() == [
        "/odd",
        r"├── a\nb = line 1\nline 2\x1b[2J",
        f"├── full = {'ü' * 60}",
        f"└── long = {'ü' * 60}… (100 characters)",
    ]


def test_lines_connect_each_key_to_its_directory(etcd: Client) -> None:
    for key in ("/b/1", "/a/2", "/a/1"):
        etcd.set(key, "x")
    assert run(ETCDPYCTL, "tree").stdout.splitlines() == [
        "/",
        "├── a",
        "│   ├── 1 = x",
        "│   └── 2 = x",
        "└── b",
        "    └── 1 = x",
    ]


def test_keys_and_directories_show_their_ttl(etcd: Client) -> None:
    etcd.mkdir("/a/b", ttl=999)
    etcd.set("/a/b/c/d", "", ttl=999)
    etcd.set("/a/e", "")
    assert re.sub(r"\d{3}", "N", run(ETCDPYCTL, "tree", "/a").stdout).splitlines() == [
        "/a",
        "├── b  (N s)",
        "│   └── c",
        "│       └── d =   (N s)",
        "└── e = ",
    ]


def test_on_a_terminal_directories_and_ttls_have_colours(etcd: Client) -> None:
    etcd.set("/a/b", "1", ttl=999)
    directory, file = CliRunner().invoke(commands, ["tree", "/a"], color=True).stdout.splitlines()
    assert (directory, file.startswith("└── b = 1\x1b[33m")) == (click.style("/a", fg="blue", bold=True), True)
