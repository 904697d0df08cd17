"""Request targets and paths as in Go. The expected texts come from etcd 3.4.23, built with Go 1.19."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdpy.base.golang.path import BadEscape, BadTarget, Target, clean_path, escape_path, parse_target, unescape

TARGETS = [
    ("/v2/keys/a?b=c?d", Target("/v2/keys/a", "b=c?d")),
    ("/a?", Target("/a", "")),
    ("/a%2Fb%20c+d", Target("/a/b c+d", "")),
    ("/a%252Fb", Target("/a%2Fb", "")),
    ("/a#b?c", Target("/a#b", "c")),
    ("/%00%ff", Target("/\0\udcff", "")),
    ("/é\udcff", Target("/é\udcff", "")),
    ("/a?%zz", Target("/a", "%zz")),
    ("*", Target("*", "")),
    ("http://foo/v2/keys//x?y", Target("/v2/keys//x", "y")),
    ("http://foo", Target("", "")),
    ("http://foo?x=1", Target("", "x=1")),
    ("a:b", Target("", "")),
    ("a:/b", Target("/b", "")),
    ("//a/b", Target("//a/b", "")),
]


@pytest.mark.parametrize(("raw", "target"), TARGETS)
def test_targets(raw: str, target: Any) -> None:
    assert parse_target(raw) == target


@pytest.mark.parametrize("raw", ["", "v2/keys", "/%", "/%zz", "/a%4", "/a\x01b", "/a\x7f", "1:b", "-", "?x"])
def test_bad_targets(raw: str) -> None:
    with pytest.raises(BadTarget):
        parse_target(raw)


CLEAN = [
    ("", "/"),
    ("/", "/"),
    ("//", "/"),
    ("/a//b", "/a/b"),
    ("/a/./b", "/a/b"),
    ("/a/../b", "/b"),
    ("/../../a", "/a"),
    ("/a/..", "/"),
    ("/a/../", "/"),
    ("/a/.", "/a"),
    ("/a/./", "/a/"),
    ("/a/", "/a/"),
    ("/a//", "/a/"),
    ("/a/.b/...", "/a/.b/..."),
    ("/.", "/"),
    ("/%2e%2e/a", "/%2e%2e/a"),
]


@pytest.mark.parametrize(("path", "clean"), CLEAN)
def test_clean_path(path: str, clean: str) -> None:
    assert clean_path(path) == clean


@given(st.lists(st.sampled_from(["", ".", "..", "a", ".b", "c.", "%41", "é", "\n"]), max_size=8))
def test_cleaning_a_path_twice_changes_nothing(parts: Any) -> None:
    clean = clean_path("/" + "/".join(parts))
    assert clean_path(clean) == clean
    components = clean[1:].split("/")
    assert not {".", ".."} & set(components)
    assert "" not in components[:-1]


def test_escape_path() -> None:
    assert escape_path("/!*()[]$&+,:;=@~|^`{}\\/a") == "/%21%2A%28%29%5B%5D$&+,:;=@~%7C%5E%60%7B%7D%5C/a"
    assert escape_path("/\"<&'>é?\udcff") == "/%22%3C&%27%3E%C3%A9%3F%FF"


@given(st.binary())
def test_unescape_reverses_escape(raw: bytes) -> None:
    text = raw.decode("utf-8", "surrogateescape")
    assert unescape(escape_path(text)) == text


def test_a_bad_escape_shows_three_bytes() -> None:
    with pytest.raises(BadEscape) as caught:
        unescape("a%41%zé")
    assert caught.value.text == "%z\udcc3"
