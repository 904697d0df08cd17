"""The flags and the keys on a command line."""

from __future__ import annotations

import pytest

from etcdpy.base.golang.flags import FlagError
from etcdpy.cli.etcdctl.command import Flag, Options, Seconds, canonical, read_options

FLAGS = (
    Flag(("recursive", "r"), bool, ""),
    Flag(("ttl",), int, ""),
    Flag(("timeout",), Seconds, "", ("dial-timeout",)),
    Flag(("roles",), list, ""),
)


def read(line: str, *, anywhere: bool = True) -> Options:
    return read_options(FLAGS, line.split(), anywhere=anywhere)


@pytest.mark.parametrize(
    ("line", "name", "value"),
    [
        ("", "timeout", 0),
        ("-r", "recursive", True),
        ("-r=T", "recursive", True),
        ("-r --recursive=0", "recursive", False),
        *((f"-r={text}", "recursive", True) for text in ("1", "t", "TRUE", "true", "True")),
        *((f"-r -r={text}", "recursive", False) for text in ("f", "F", "FALSE", "false", "False")),
        ("--ttl 1 --ttl 2", "ttl", 2),
        ("--dial-timeout 1m30s", "timeout", 90),
        ("--roles a --roles b", "roles", ["a", "b"]),
    ],
)
def test_a_flag_is_found_by_its_long_name(line: str, name: str, value: object) -> None:
    assert read(line)[name] == value


@pytest.mark.parametrize("line", ["-r=yes", "--ttl=soon", "--timeout=5"])
def test_an_invalid_value_is_named(line: str) -> None:
    with pytest.raises(FlagError, match=f'"{line.partition("=")[2]}"'):
        read(line)


def test_flags_after_an_argument_count_only_where_they_are_allowed() -> None:
    assert read("/a -r").arguments == ["/a"]
    assert read("/a -r", anywhere=False).arguments == ["/a", "-r"]


def test_only_given_values_replace_earlier_ones() -> None:
    options = read("-r --ttl 1").replaced({"recursive": None, "ttl": 0})
    assert (options["recursive"], options["ttl"]) == (True, 0)


@pytest.mark.parametrize(("path", "clean"), [("a", "/a"), ("//a/./b/../c/", "/a/c/"), ("/../", "/"), ("", "/")])
def test_a_canonical_path_keeps_only_the_slash_at_its_end(path: str, clean: str) -> None:
    assert canonical(path) == clean
