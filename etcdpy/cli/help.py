"""The help of `etcdpyctl`, of its groups, and of the commands that it has from `etcdctl`. All look like click's."""

from __future__ import annotations

from difflib import get_close_matches
from typing import Final

import click

from etcdpy.cli import subjects
from etcdpy.cli.etcdctl.command import Command
from etcdpy.cli.etcdctl.program import GLOBAL_FLAGS
from etcdpy.cli.flags import connection_options, option_of

WIDTH: Final = 110
TWO_APIS: Final = (
    "Reads and changes keys, and manages the cluster. The store has two APIs with separate keys: what `etcdctl put` or"
    " Kubernetes writes is in v3, and only `etcdpyctl v3` shows it."
)
OF_V2: Final = {"get": "get", "set": "put", "mk": "put", "update": "put", "rm": "del", "ls": "tree", "watch": "watch"}
"""Commands for the keys of v2, and what comes closest in v3."""
ONLY_IN_ETCDCTL: Final = (
    "txn",
    "lease",
    "elect",
    "defrag",
    "move-leader",
    "make-mirror",
    "check",
    "user",
    "role",
    "auth",
)
"""For v3. The last three exist for v2."""
OTHER_NAMES: Final = {"compaction": "compact", "endpoint": "status", "delete": "del"}


def of_program() -> str:
    text = _beginning("", TWO_APIS)
    for subject, names in subjects.SUBJECTS.items():
        with text.section(subject):
            text.write_dl([_row(name) for name in names.split(", ")])
    context = click.Context(click.Command("etcdpyctl"))
    with text.section("Flags, before or after the command"):
        options = [option_of(flag) for flag in GLOBAL_FLAGS if "DEPRECATED" not in flag.help]
        text.write_dl([row for option in options if (row := option.get_help_record(context))], col_max=40)
    text.write_paragraph()
    text.write_text(
        "Variables can set the connection: ETCDCTL_ENDPOINTS, ETCDCTL_CACERT and so on. In the directory of `make run`,"
        " no flags are necessary. `etcdpyctl COMMAND --help` describes a command."
    )
    return text.getvalue().rstrip()


def of_group(group: str) -> str:
    text = _beginning(group, _sentence(subjects.summary(group)))
    with text.section("Commands"):
        text.write_dl([(word, subjects.summary(f"{group} {word}")) for word in subjects.words_after(group)])
    return text.getvalue().rstrip()


def of_command(name: str, command: Command) -> str:
    about = _sentence(command.summary)
    if name in OF_V2:
        about += f"\n\nThis command uses the keys of v2. For those of v3, use `etcdpyctl v3 {OF_V2[name]}`."
    shown = click.Command(name, params=[*map(option_of, command.flags), *connection_options()], help=about)
    shown.options_metavar = f"[OPTIONS] {command.arguments}".rstrip()
    return shown.get_help(click.Context(shown, info_name=f"etcdpyctl {name}", help_option_names=["-h", "--help"]))


def of_unknown(group: str, word: str) -> str:
    """Names the command that the user may have meant."""
    name = OTHER_NAMES.get(word, word)
    in_v3, in_group = subjects.words_after("v3"), subjects.words_after(group)
    if group in ("", "v3") and word in ONLY_IN_ETCDCTL:
        advice = "It is a command of etcd's own `etcdctl`, which works with etcdpy."
    elif group in ("", "v3") and OF_V2.get(name, name) in in_v3:
        advice = f"Use `etcdpyctl v3 {OF_V2.get(name, name)}`."
        if in_v2 := not group and next((old for old, new in OF_V2.items() if new == name), None):
            advice += f" The keys of v2 are separate: for them, use `etcdpyctl {in_v2}`."
    elif group == "v3" and word in ("member", "snapshot"):
        advice = f"`etcdpyctl {word}` works for both APIs."
    elif similar := get_close_matches(word, in_group, n=1, cutoff=0.75):
        advice = f"Did you mean `{_line(group, similar[0])}`?"
    else:
        advice = f"See `{_line(group, '--help')}`."
    return f"Error: No such command {word!r}. {advice}"


def _line(group: str, word: str) -> str:
    return " ".join(["etcdpyctl", *group.split(), word])


def _beginning(group: str, about: str) -> click.HelpFormatter:
    text = click.HelpFormatter(width=WIDTH)
    text.write_usage(_line(group, "[FLAGS]"), "COMMAND [ARGUMENTS]")
    text.write_paragraph()
    with text.indentation():
        text.write_text(about)
    return text


def _row(name: str) -> tuple[str, str]:
    """All subjects have the same columns."""
    words = ", ".join(subjects.words_after(name))
    return f"{name:<14}", f"{subjects.summary(name)}: {words}" if words else subjects.summary(name)


def _sentence(summary: str) -> str:
    return f"{summary[0].upper()}{summary[1:]}."
