"""Parsers for the values of flags. Each takes the text and returns the value, or raises ValueError with the reason.

If etcd starts with a value that can't have its effect here, a parser returns `Adjusted`, and the log gets a warning.
Numbers and booleans have the syntax of Go 1.19's `strconv`. Nothing here knows a flag's name, or uses disk or network.
"""

from __future__ import annotations

import difflib
import re
import sys
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple, TypeVar

from etcdpy.base.golang.duration import parse_duration
from etcdpy.base.golang.quote import quote
from etcdpy.base.golang.url import UnusableUrl, Url, parse_socket_url
from etcdpy.base.names.spelling import parse_ip

_TRUE = frozenset(("1", "t", "T", "TRUE", "true", "True"))
_FALSE = frozenset(("0", "f", "F", "FALSE", "false", "False"))
_DIGITS = re.compile(r"[0-9][0-9a-zA-Z_]{0,99}")
_OLD_OCTAL = re.compile(r"0[0-7_]+")
_LISTEN_URL = re.compile(r"\s*(https?://)(?:[^/]*@)?([^/?#]*:)0*([0-9]*)(?:[?#].*)?\s*", re.IGNORECASE)
_LOG_STREAMS = ("default", "stderr", "stdout", "systemd/journal")
_MAX_UINT = (1 << 64) - 1
_MAX_UINT32 = (1 << 32) - 1
ETCD_TOKEN_SECONDS = 300
DEFAULT_QUOTA_BYTES = 2 << 30

Value = TypeVar("Value")


class Adjusted(NamedTuple):
    """`value` applies instead of what was given. `warning` says so."""

    value: Any
    warning: str


def text(value: str) -> str:
    return value


def unicode_text(value: str) -> str:
    """For text that is sent to other members: bytes that are not UTF-8 are replaced, as in Go's JSON."""
    return value.encode(errors="surrogateescape").decode(errors="replace")


def flag_or_text(value: str) -> str:
    """For a flag that takes any text, but like a boolean only after `=`."""
    return value


def optional(value: str) -> str | None:
    """None if the text is empty."""
    return value or None


def boolean(value: str) -> bool:
    """Go's booleans (`strconv.ParseBool`)."""
    if value not in _TRUE and value not in _FALSE:
        raise ValueError("parse error: not a boolean (true or false)")
    return value in _TRUE


def integer(least: int, most: int = _MAX_UINT) -> Callable[[str], int]:
    """A parser for integers from `least` to `most`."""

    def parse(value: str) -> int:
        number = _uint(value)
        if not least <= number <= most:
            raise ValueError(f"must be at least {least}" if number < least else f"must be at most {most}")
        return number

    return parse


def bounded(least: int, most: int, below: int, above: int) -> Callable[[str], Any]:
    """Like `integer`, but `below` and `above` replace a number that is out of range."""

    def parse(value: str) -> int | Adjusted:
        number = integer(0)(value)
        if least <= number <= most:
            return number
        used = below if number < least else above
        return Adjusted(used, f"the range is {least} to {most}, so {used} applies")

    return parse


def _uint(value: str) -> int:
    """Like `strconv.ParseUint` with base 0: also accepts `0x10`, `0b1`, `0o17`, `017` and `1_000`."""
    reason = "parse error: not an integer"
    if not _DIGITS.fullmatch(value):
        raise ValueError(reason)
    try:
        return int("0o" + value[1:] if _OLD_OCTAL.fullmatch(value) else value, 0)
    except ValueError:
        raise ValueError(reason) from None


def maximum(value: str) -> int:
    """A maximum number. 0 means unlimited, and gives the largest possible number."""
    return min(integer(0)(value), sys.maxsize) or sys.maxsize


def retention(value: str) -> Any:
    """A number of revisions, and a time in seconds: `5` means 5 revisions or 5 hours, and `30m` is only a time."""
    if (number := value.removeprefix("+") or value or "0").isdecimal():
        return int(number), int(number) * 3600.0
    seconds = parse_duration(value)
    return (0, seconds) if seconds >= 0 else Adjusted((0, 0.0), "it is negative, so nothing is compacted")


def duration(value: str) -> float:
    """In seconds. A negative time counts as 0. Configuration files have a number of nanoseconds."""
    return max(0.0, parse_duration(f"{value}ns" if value.removeprefix("-").isdecimal() else value))


def progress_interval(value: str) -> float:
    """In seconds. As in etcd, 0 means ten minutes, and the shortest interval is 100 ms."""
    seconds = duration(value)
    return max(seconds, 0.1) if seconds else 600.0


def stream_limit(value: str) -> int:
    """As in gRPC, 0 means the largest number that HTTP/2 can announce."""
    return integer(0, _MAX_UINT32)(value) or _MAX_UINT32


def token_ttl(value: str) -> int | None:
    """In seconds. As in etcd, 0 means five minutes."""
    return (integer(0)(value) or ETCD_TOKEN_SECONDS) if value else None


def quota(value: str) -> int:
    """A maximum size, with the meanings of 0 and of negative numbers in etcd."""
    if value.startswith("-"):
        return sys.maxsize if integer(0)(value[1:]) else DEFAULT_QUOTA_BYTES
    return integer(0, sys.maxsize)(value.removeprefix("+")) or DEFAULT_QUOTA_BYTES


def choice(*values: str) -> Callable[[str], str]:
    def parse(value: str) -> str:
        if value not in values:
            raise ValueError(f"must be {', '.join(values[:-1])} or {values[-1]}")
        return value

    return parse


def lenient_choice(*values: str, otherwise: str) -> Callable[[str], Any]:
    """Like `choice`, in any case. An unknown value gets a warning, and counts as `otherwise`."""

    def parse(value: str) -> str | Adjusted:
        try:
            return value and choice(*values)(value.strip().lower())
        except ValueError as error:
            return Adjusted(otherwise, f"{error}, so it counts as {otherwise}")

    return parse


def with_synonyms(parse: Callable[[str], Value], synonyms: Mapping[str, str]) -> Callable[[str], Value]:
    return lambda value: parse(synonyms.get(value, value))


def switch(off: str, on: str) -> Callable[[str], bool]:
    """A parser for a boolean that has its own two words for false and true."""
    chosen = choice(off, on)
    return lambda value: chosen(value) == on


def level(value: str) -> str:
    """One of etcd's log levels, in any case."""
    levels = choice("debug", "info", "warn", "error", "panic", "fatal")
    return with_synonyms(levels, {"": "info", "warning": "warn", "dpanic": "panic"})(value.lower())


def comma_separated(value: str) -> tuple[str, ...]:
    """A list, separated by commas."""
    return tuple(filter(None, (each.strip() for each in value.split(","))))


def outputs(value: str) -> Any:
    """Streams and files for the log. As in etcd, `STDERR` is a file."""
    given = comma_separated(value)
    for output in given:
        meant = difflib.get_close_matches(output.lower(), _LOG_STREAMS, 1, 0.8)
        if meant and meant != [output]:
            return Adjusted(given, f"{quote(output)} is taken as a file's name (did you mean {meant[0]}?)")
    return given


def allow_list(value: str) -> frozenset[str]:
    """A list of allowed values, separated by commas. An empty text means `*`, which allows all."""
    return frozenset(comma_separated(value) or ("*",))


def host_list(value: str) -> frozenset[str]:
    """Like `allow_list`, with the host names in the form in which they are compared."""
    return frozenset(host.strip("[]").rstrip(".").lower() for host in allow_list(value))


def names(value: str) -> str | None:
    """A list of names in certificates, which `cluster.tls` splits. None if the text is empty."""
    return value or None


def unsupported(reason: str, *harmless: str) -> Callable[[str], str]:
    """A parser for a flag that is not supported: accepts only the `harmless` values, which change nothing."""

    def parse(value: str) -> str:
        if value not in harmless:
            raise ValueError(reason)
        return value

    return parse


def _urls(value: str) -> tuple[Url, ...]:
    """Each URL once, sorted by text as in etcd."""
    if not value.strip():
        raise ValueError("no valid URLs given")
    return tuple(sorted(set(map(parse_socket_url, value.split(","))), key=str))


def advertised_urls(value: str) -> tuple[Url, ...]:
    """URLs at which others reach this member, separated by commas. They must have a host."""
    urls = _urls(value)
    for url in urls:
        if not url.host:
            raise ValueError(f"unexpected empty host ({url})")
    return urls


def client_urls(value: str) -> Any:
    """Like `advertised_urls`. A member works without them, so those that no client could use are only left out."""
    urls: set[Url] = set()
    reasons = []
    for each in value.split(","):
        try:
            urls.update(advertised_urls(each))
        except UnusableUrl as error:
            reasons.append(str(error))
    usable = tuple(sorted(urls, key=str))
    return Adjusted(usable, f"not advertised: {'; '.join(reasons)}") if reasons else usable


def listen_urls(value: str) -> tuple[Url, ...]:
    """URLs on which this member listens, separated by commas. Their hosts must be IP addresses or localhost."""
    urls = _urls(",".join(map(_for_listening, value.split(","))))
    for url in urls:
        if not url.is_unix and url.host != "localhost" and not parse_ip(url.host):
            raise ValueError(f"expected IP in URL for binding ({url})")
    return urls


def _for_listening(url: str) -> str:
    """As in Go, a user and a query don't matter, and without a port the system chooses one."""
    parts = _LISTEN_URL.fullmatch(url)
    return f"{parts[1]}{parts[2]}{parts[3] or 0}" if parts else url


def optional_listen_urls(value: str) -> tuple[Url, ...]:
    return listen_urls(value) if value.strip() else ()


def initial_cluster(value: str) -> Mapping[str, tuple[str, ...]]:
    """Parses `name=URL,name=URL` to the sorted peer URLs of each member. A member with two URLs appears twice."""
    members: dict[str, list[str]] = {}
    for entry in comma_separated(unicode_text(value)):
        name, _, url = entry.partition("=")
        if not name or not url:
            raise ValueError(f"{quote(entry)} does not have the form name=URL")
        members.setdefault(name, []).append(str(parse_socket_url(url)))
    urls = [url for each in members.values() for url in each]
    if len(set(urls)) < len(urls):
        raise ValueError(f"initial cluster {value} has duplicate url")
    return {name: tuple(sorted(each)) for name, each in members.items()}
