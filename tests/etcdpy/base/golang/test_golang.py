"""Quoting, flags and durations as in Go. The expected texts come from etcd 3.4.23, built with Go 1.19."""

from __future__ import annotations

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdpy.base.golang.duration import parse_duration
from etcdpy.base.golang.flags import FlagError, HelpRequested, flags_first, parse_flags
from etcdpy.base.golang.json_string import quote
from etcdpy.base.golang.quote import quote as go_quote


def test_quote() -> None:
    assert go_quote('a"\\\a\b\f\n\r\t\v\x01\x7f') == r'"a\"\\\a\b\f\n\r\t\v\x01\x7f"'
    assert go_quote("é\xad\u200b\ue000\U000e0001\udcff😀 ") == '"é' + r"\u00ad\u200b\ue000\U000e0001\xff" + '😀 "'


def test_string_escapes() -> None:
    text = '<>&"\\\x08\x0c\x01\x7f\t\n\r\u2028\u2029\U0001f600é/'
    assert quote(text) == ('"' + r"\u003c\u003e\u0026\"\\\u0008\u000c\u0001" + "\x7f" + r"\t\n\r\u2028\u2029" + '😀é/"')


def test_each_byte_that_is_not_utf_8_becomes_a_replacement_character() -> None:
    text = b"\xed\xa0\x80x\xc0\x80y\xf5\x80\x80\x80z\xe2\x82\xef\xbf\xbd".decode("utf-8", "surrogateescape")
    assert quote(text) == '"' + r"\ufffd\ufffd\ufffdx\ufffd\ufffdy\ufffd\ufffd\ufffd\ufffdz\ufffd\ufffd" + '�"'


@given(st.binary())
def test_quoted_strings_are_valid_json(raw: bytes) -> None:
    text = raw.decode("utf-8", "surrogateescape")
    expected = "".join("�" if "\ud800" <= char <= "\udfff" else char for char in text)
    assert json.loads(quote(text)) == expected


def test_exactly_the_characters_that_go_escapes_are_escaped() -> None:
    escaped = {*map(chr, (*range(0x20), *b'"\\<>&', 0x2028, 0x2029, *range(0xD800, 0xE000)))}
    assert [char for char in escaped if quote(f"a{char}") == f'"a{char}"'] == []
    for first in range(0, 0x110000, 0x100):
        others = "".join(char for char in map(chr, range(first, first + 0x100)) if char not in escaped)
        assert quote(others) == f'"{others}"', hex(first)


def test_flags_may_stand_between_the_arguments() -> None:
    flags = {"ttl": False}
    arguments = flags_first(flags, ["-", "--ttl", "-5", "value"])
    assert parse_flags(flags, arguments) == ([("ttl", "-5")], ["-", "value"])


def test_a_boolean_takes_no_argument_and_two_dashes_end_the_flags() -> None:
    flags = {"sort": True, "ttl": False}
    arguments = flags_first(flags, ["key", "--sort", "-ttl=5", "--", "--ttl"])
    assert parse_flags(flags, arguments) == ([("sort", "true"), ("ttl", "5")], ["key", "--ttl"])


@pytest.mark.parametrize(
    ("argument", "message"),
    [("---ttl", "bad flag syntax"), ("--no", "not defined: -no"), ("--ttl", "needs an argument")],
)
def test_invalid_flags(argument: str, message: str) -> None:
    with pytest.raises(FlagError, match=message):
        parse_flags({"ttl": False}, [argument])


def test_a_duration_is_the_sum_of_its_parts_and_only_zero_needs_no_unit() -> None:
    assert [parse_duration(text) for text in ("0", "1h1m.5s", "-250ms")] == [0, 3660.5, -0.25]
    micro, mu = "\N{MICRO SIGN}", "\N{GREEK SMALL LETTER MU}"
    same = ("2000000ns", "2000us", f"2000{micro}s", f"2000{mu}s", "2ms")
    assert [parse_duration(text) for text in same] == pytest.approx([0.002] * len(same))
    for text in ("", "5", "1s2", "1d"):
        with pytest.raises(ValueError, match="invalid duration"):
            parse_duration(text)


@pytest.mark.parametrize(("text", "escaped"), [("<", r"\u003c"), (">", r"\u003e"), ("&", r"\u0026")])
def test_each_character_of_html_is_escaped_on_its_own(text: str, escaped: str) -> None:
    assert quote(text) == f'"{escaped}"'


def test_flags_end_at_the_first_other_argument_or_at_the_end() -> None:
    assert parse_flags({"v": True}, ["-v", "key", "-v"]) == ([("v", "true")], ["key", "-v"])
    assert parse_flags({"v": True}, ["-v"]) == ([("v", "true")], [])
    with pytest.raises(HelpRequested):
        parse_flags({}, ["-h"])
    with pytest.raises(FlagError, match="bad flag syntax"):
        parse_flags({}, ["-=1"])
