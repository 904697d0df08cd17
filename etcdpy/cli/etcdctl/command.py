"""Commands, their flags, and their errors."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from posixpath import normpath
from typing import Any, Final, NamedTuple, NoReturn

from etcdpy.base.golang.duration import parse_duration
from etcdpy.base.golang.flags import flags_first, invalid, parse_flags
from etcdpy.cli.etcdctl.connection import Connection
from etcdpy.cli.paths import local_path

BAD_ARGUMENTS: Final = 1
BAD_CONNECTION: Final = 2
UNKNOWN_COMMAND: Final = 3
SERVER_ERROR: Final = 4
NOT_HEALTHY: Final = 5


class Failure(Exception):
    """Ends the command with an exit code. The text goes to stderr unchanged."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code


def refuse(text: str) -> NoReturn:
    """Ends the command because of an invalid command line."""
    raise Failure(BAD_ARGUMENTS, f"Error:  {text}")


class Seconds(float):
    """A duration, written like `1m30s`."""

    def __new__(cls, text: str = "0") -> Seconds:
        return super().__new__(cls, parse_duration(text))


class Flag(NamedTuple):
    """`names` has the long name first. `kind` turns a text into the value: bool, int, str, list or Seconds."""

    names: tuple[str, ...]
    kind: type
    help: str
    names_in_api_3: tuple[str, ...] = ()
    """The names that scripts use with `ETCDCTL_API=3`. They mean the same."""


class Options:
    """The command line of one command: `arguments`, and each flag by its long name."""

    program = "etcdctl"
    """The name that the user has typed."""

    def __init__(self, arguments: list[str], flags: dict[str, Any]) -> None:
        self.arguments = arguments
        self._flags = flags

    def __getitem__(self, name: str) -> Any:
        return self._flags[name]

    def replaced(self, flags: Mapping[str, Any]) -> Options:
        """Returns a copy with the values that are not None."""
        return Options(self.arguments, {**self._flags, **{name: one for name, one in flags.items() if one is not None}})

    def key(self) -> str:
        if not self.arguments:
            refuse("key required")
        return canonical(self.arguments[0])

    def path(self, name: str) -> Path | None:
        """The value of a flag that names a local file or directory. None if the flag isn't given."""
        try:
            return local_path(self[name]) if self[name] else None
        except ValueError as error:
            raise Failure(BAD_ARGUMENTS, f"Error: --{name} {error}") from None


def canonical(path: str) -> str:
    """Without `//`, `.` and `..`. A slash at the end stays."""
    clean = normpath("/" + path.lstrip("/"))
    return clean + "/" if path.endswith("/") and clean != "/" else clean


class Command(NamedTuple):
    """`run` prints the result. It raises Failure, or errors of the client. With `global_flags_anywhere`, these flags
    may also follow the command, as with `ETCDCTL_API=3`."""

    run: Callable[[Connection, Options], None]
    summary: str
    arguments: str = ""
    flags: Sequence[Flag] = ()
    global_flags_anywhere: bool = False
    formats: Sequence[str] = ()
    """The output formats that it supports. Empty if it prints no data, only a confirmation."""


def read_options(flags: Sequence[Flag], arguments: Sequence[str], *, anywhere: bool = True) -> Options:
    """Raises FlagError and HelpRequested. Without `anywhere`, flags must come before the first argument."""
    by_name = _by_name(flags)
    kinds = {name: flag.kind is bool for name, flag in by_name.items()}
    given, rest = parse_flags(kinds, flags_first(kinds, arguments) if anywhere else arguments)
    values: dict[str, Any] = {flag.names[0]: flag.kind() for flag in flags}
    for name, text in given:
        flag = by_name[name]
        values[flag.names[0]] = _value(flag, name, text, values)
    return Options(rest, values)


def take_flags(
    wanted: Sequence[Flag], words: Sequence[str], *, others: Sequence[Flag] = (), arguments: int | None = None
) -> tuple[list[str], list[str]]:
    """Returns the words of the wanted flags, and the rest. It looks no further than `--`, or than the argument that
    follows this number of arguments. The values of `others` are no flags."""
    left_alone = _by_name(others)
    known = {**_by_name(wanted), **left_alone}
    taken: list[str] = []
    rest: list[str] = []
    position = seen = 0
    while position < len(words) and (word := words[position]) != "--":
        name, equals, _ = word.removeprefix("-").removeprefix("-").partition("=")
        flag = known.get(name) if word.startswith("-") else None
        if flag is None and seen == arguments:
            break
        seen += flag is None
        end = position + (1 if flag is None or flag.kind is bool or equals else 2)
        (rest if flag is None or name in left_alone else taken).extend(words[position:end])
        position = end
    return taken, [*rest, *words[position:]]


def _by_name(flags: Sequence[Flag]) -> dict[str, Flag]:
    return {name: flag for flag in flags for name in flag.names + flag.names_in_api_3}


BOOLEANS: Final[Mapping[str, bool]] = {
    **dict.fromkeys(("1", "t", "T", "TRUE", "true", "True"), True),
    **dict.fromkeys(("0", "f", "F", "FALSE", "false", "False"), False),
}


def _value(flag: Flag, name: str, text: str, values: Mapping[str, Any]) -> Any:
    if flag.kind is list:
        return [*values[flag.names[0]], text]
    if flag.kind is bool:
        if text not in BOOLEANS:
            raise invalid(text, name)
        return BOOLEANS[text]
    try:
        return flag.kind(text)
    except ValueError:
        raise invalid(text, name) from None
