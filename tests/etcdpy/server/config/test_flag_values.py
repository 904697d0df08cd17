"""The values of flags: numbers, booleans and lists of members."""

from __future__ import annotations

import pytest

from etcdpy.server.config.flag_values import (
    DEFAULT_QUOTA_BYTES,
    boolean,
    initial_cluster,
    integer,
    level,
    maximum,
    quota,
    switch,
    unsupported,
)


@pytest.mark.parametrize(
    ("number", "value"),
    [
        ("0", 0),
        ("7", 7),
        ("0x1F", 31),
        ("0b101", 5),
        ("0o17", 15),
        ("017", 15),
        ("1_000", 1000),
        (str(2**64 - 1), 2**64 - 1),
    ],
)
def test_go_numbers(number: str, value: int) -> None:
    assert integer(0)(number) == value


@pytest.mark.parametrize(
    "number", ["", "-1", "+1", " 1", "1 ", "1.0", "1e3", "0x", "08", "1_", "_1", "1__0", "٣", "²", "0xg", "1" * 5000]
)
def test_invalid_integers(number: str) -> None:
    with pytest.raises(ValueError, match="not an integer"):
        integer(0)(number)


def test_integers_have_limits() -> None:
    with pytest.raises(ValueError, match="must be at most 18446744073709551615"):
        integer(0)(str(2**64))
    with pytest.raises(ValueError, match="must be at least 4"):
        integer(4, 31)("3")
    with pytest.raises(ValueError, match="must be at most 31"):
        integer(4, 31)("32")


def test_maximum_zero_means_unlimited() -> None:
    assert maximum("5") == 5
    assert maximum("0") > 10**15


@pytest.mark.parametrize("word", ["1", "t", "T", "TRUE", "true", "True", "0", "f", "F", "FALSE", "false", "False"])
def test_go_booleans(word: str) -> None:
    assert boolean(word) is (word[0] in "1tT")


@pytest.mark.parametrize("word", ["", "yes", "on", "tRUE", " true", "2"])
def test_invalid_booleans(word: str) -> None:
    with pytest.raises(ValueError, match="not a boolean"):
        boolean(word)


def test_levels_and_switches() -> None:
    assert level("warn") == level("WARN") == "warn"
    with pytest.raises(ValueError, match="must be debug, info, warn, error, panic or fatal"):
        level("verbose")
    assert [switch("fixed", "etcd")(word) for word in ("fixed", "etcd")] == [False, True]
    with pytest.raises(ValueError, match="must be fixed or etcd"):
        switch("fixed", "etcd")("yes")


@pytest.mark.parametrize(
    ("value", "members"),
    [
        ("a=http://a:1", {"a": ("http://a:1",)}),
        ("a=http://a:1,b=http://b:1", {"a": ("http://a:1",), "b": ("http://b:1",)}),
        ("a=http://a:2,b=http://b:1,a=http://a:1", {"a": ("http://a:1", "http://a:2"), "b": ("http://b:1",)}),
        ("a=HTTP://a:1", {"a": ("http://a:1",)}),
        (" a=http://a:1 , b=http://b:1 ,", {"a": ("http://a:1",), "b": ("http://b:1",)}),
        ("a=http://[::1]:1", {"a": ("http://[::1]:1",)}),
        ("", {}),
    ],
)
def test_initial_clusters(value: str, members: dict[str, tuple[str, ...]]) -> None:
    assert initial_cluster(value) == members


@pytest.mark.parametrize(
    ("value", "reason"),
    [
        ("a", '"a" does not have the form name=URL'),
        ("=http://a:1", '"=http://a:1" does not have the form name=URL'),
        ("a=", '"a=" does not have the form name=URL'),
        ("http://a:1", '"http://a:1" does not have the form name=URL'),
        ("a=http://a", 'URL address does not have the form "host:port": http://a'),
        ("a=a:1", "URL scheme must be http, https, unix, or unixs: a:1"),
        ("a=http://a:1,b=http://a:1", "initial cluster a=http://a:1,b=http://a:1 has duplicate url"),
        ("a=http://a:1,a=http://a:1", "initial cluster a=http://a:1,a=http://a:1 has duplicate url"),
    ],
)
def test_bad_initial_clusters(value: str, reason: str) -> None:
    with pytest.raises(ValueError) as caught:  # noqa: PT011 the whole text is compared
        initial_cluster(value)
    assert str(caught.value) == reason


@pytest.mark.parametrize("value", ["-", "-x", "--1", "-1GB"])
def test_a_mistyped_quota_is_an_error_and_does_not_mean_unlimited(value: str) -> None:
    with pytest.raises(ValueError, match="not an integer"):
        quota(value)


def test_an_unsupported_flag_accepts_only_its_harmless_values() -> None:
    parse = unsupported("there is no proxy", "off")
    assert parse("off") == "off"
    with pytest.raises(ValueError, match="there is no proxy"):
        parse("on")


def test_a_quota_of_zero_means_the_default() -> None:
    assert quota("0") == DEFAULT_QUOTA_BYTES


def test_a_size_fits_into_a_signed_number() -> None:
    assert maximum(str(2**63)) == 2**63 - 1
    with pytest.raises(ValueError, match="must be at most"):
        quota(str(2**63))
