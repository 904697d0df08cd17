"""Reads command lines as Go programs do, with flags before or between the arguments.

A flag has one dash or two, and its value follows after `=` or as the next argument. A boolean takes a value only after
`=`. (Go 1.19: `flag.FlagSet.parseOne`; urfave/cli 1.22, which moves known flags to the front: `reorderArgs`.)
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from etcdpy.base.golang.quote import quote


class FlagError(Exception):
    """The command line is invalid. The text is Go's."""


class HelpRequested(Exception):
    """The command line has `--help` or `-h`."""


def parse_flags(flags: Mapping[str, bool], arguments: Sequence[str]) -> tuple[list[tuple[str, str]], list[str]]:
    """Returns the flags with their texts, and the rest from the first argument that is not a flag. `flags` says for
    each name whether it is a boolean. Raises FlagError, HelpRequested."""
    given = []
    rest = list(arguments)
    while rest and rest[0].startswith("-") and rest[0] != "-":
        argument = rest.pop(0)
        if argument == "--":
            break
        name, equals, text = argument.removeprefix("-").removeprefix("-").partition("=")
        if not name or name.startswith("-"):
            raise FlagError(f"bad flag syntax: {argument}")
        if name not in flags:
            if name in ("help", "h"):
                raise HelpRequested
            raise FlagError(f"flag provided but not defined: -{name}")
        if not equals:
            if flags[name]:
                text = "true"
            elif rest:
                text = rest.pop(0)
            else:
                raise FlagError(f"flag needs an argument: -{name}")
        given.append((name, text))
    return given, rest


def flags_first(flags: Mapping[str, bool], arguments: Sequence[str]) -> list[str]:
    """Moves known flags before the other arguments, so that they may stand anywhere before `--`, and `--` to the end of
    the flags. A text such as `-5`, which is no flag, stays where it is, unless it follows a flag."""
    front: list[str] = []
    others: list[str] = []
    may_be_value = False
    for position, argument in enumerate(arguments):
        name = argument.removeprefix("-").removeprefix("-").partition("=")[0]
        if argument == "--":
            return [*front, "--", *others, *arguments[position + 1 :]]
        if argument.startswith("-") and argument != "-" and (name in flags or name in ("help", "h")):
            front.append(argument)
            may_be_value = "=" not in argument
        elif may_be_value:  # also a text such as `-5`
            may_be_value = False
            front.append(argument)
        else:
            others.append(argument)
    return front + others


def invalid(text: str, name: str) -> FlagError:
    return FlagError(f"invalid value {quote(text)} for flag -{name}: parse error")
