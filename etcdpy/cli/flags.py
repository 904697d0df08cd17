"""Flags of `etcdctl` as options of click, so that all commands have the same connection flags and the same help."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

import click

from etcdpy.cli.etcdctl.command import BOOLEANS, Flag, Seconds
from etcdpy.cli.etcdctl.program import GLOBAL_FLAGS

CONNECTION_FLAGS: Final = {flag.names[0]: flag for flag in GLOBAL_FLAGS if flag.names[0] not in ("output", "version")}
IN_EACH_HELP: Final = {
    "endpoints": ("URL,...", "Client URLs of the cluster, separated by commas."),
    "ca-file": ("FILE", "CA certificates used to verify the members."),
    "cert-file": ("FILE", "Client certificate."),
    "key-file": ("FILE", "Private key of the client certificate."),
    "username": ("NAME[:PASSWORD]", "User, if authentication is enabled."),
    "password": ("PASSWORD", "Password, if it doesn't follow the name."),
    "total-timeout": ("DURATION", "Timeout of a request.  [default: 5s]"),
}
"""Only `etcdpyctl --help` shows the other connection flags."""


def option_of(flag: Flag, *, taken: Sequence[str] = (), hidden: bool = False) -> click.Option:
    """With all names of the flag, except for those that are taken. Its value is None if the flag isn't given."""
    names = [f"{'--' if len(name) > 1 else '-'}{name}" for name in flag.names + flag.names_in_api_3]
    metavar, text = IN_EACH_HELP.get(flag.names[0], ("DURATION" if flag.kind is Seconds else None, flag.help))
    kind: dict[str, Any] = {"is_flag": True} if flag.kind is bool else {"type": str if flag.kind is list else flag.kind}
    declarations = [*(name for name in names if name not in taken), parameter_of(flag)]
    return click.Option(declarations, default=None, metavar=metavar, help=text, hidden=hidden, **kind)


def parameter_of(flag: Flag) -> str:
    """No command has a parameter of its own with this name."""
    return f"flag_{flag.names[0].replace('-', '_')}"


def connection_options(taken: Sequence[str] = ()) -> list[click.Option]:
    return [option_of(flag, taken=taken, hidden=name not in IN_EACH_HELP) for name, flag in CONNECTION_FLAGS.items()]


def in_spelling_of_click(command: click.Command, words: Sequence[str]) -> list[str]:
    """Go programs also take `--prefix=true` and `-w=json`. Words after `--` stay as they are."""
    options = {name: one for one in command.params if isinstance(one, click.Option) for name in one.opts}
    end = words.index("--") if "--" in words else len(words)
    changed: list[str] = []
    for word in words[:end]:
        name, equals, text = word.partition("=")
        if not equals or name not in options:
            changed.append(word)
        elif options[name].is_flag and text in BOOLEANS:
            changed += [name] * BOOLEANS[text]
        else:
            changed += [word] if name.startswith("--") else [name, text]
    return [*changed, *words[end:]]
