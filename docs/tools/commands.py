"""The page of `etcdpyctl`. It reads the declarations of the commands, because `--help` depends on the terminal."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

import click

from docs.tools import markdown
from etcdpy.cli import more, subjects
from etcdpy.cli.etcdctl import program
from etcdpy.cli.flags import option_of, parameter_of

INTRODUCTION = """\
This page lists each command with its flags. [The guide](../use/etcdpyctl.md) has examples, and explains the output.
See also the [exit codes](use/commands.md#exit-codes). `etcdpyctl COMMAND --help` describes one command."""
GLOBAL = f"""\
These flags can precede or follow the command. You can also use environment variables: `ETCDCTL_ENDPOINTS`,
`ETCDCTL_CACERT` and so on. The default of `--endpoints` is `{program.DEFAULT_ENDPOINTS}`, except
[in the directory of `make run`](../use/etcdpyctl.md#connecting)."""


def page() -> str:
    by_subject = {subject: _commands(names.split(", ")) for subject, names in subjects.SUBJECTS.items()}
    overview = [(subject, ", ".join(map(_link, names))) for subject, names in by_subject.items()]
    context = click.Context(click.Command("etcdpyctl"))
    blocks = [INTRODUCTION, markdown.table(("subject", "commands"), overview), "## Global flags", GLOBAL]
    blocks.append(_flags(map(option_of, program.GLOBAL_FLAGS), context))
    for subject, names in by_subject.items():
        blocks += [f"## {subject}", *(block for name in names for block in _describe(name))]
    return markdown.page("Commands of etcdpyctl", blocks)


def _commands(names: Iterable[str]) -> list[str]:
    """With the commands of each group in its place."""
    return [one for name in names for one in subjects.command_names() if f"{one} ".startswith(f"{name} ")]


def _link(name: str) -> str:
    return f"[`{name}`]({markdown.anchor(f'etcdpyctl {name}')})"


def _describe(name: str) -> Iterator[str]:
    command = _find(name)
    context = click.Context(command, info_name=name)
    yield f"### `etcdpyctl {name}`"
    yield markdown.code(" ".join(["etcdpyctl", name, *command.collect_usage_pieces(context)]).rstrip())
    yield markdown.paragraphs(command.help or "")
    inherited = set(map(parameter_of, program.GLOBAL_FLAGS))
    yield _flags((one for one in command.params if one.name not in inherited), context)
    yield markdown.paragraphs(command.epilog or "")


def _find(name: str) -> click.Command:
    if name not in subjects.OWN_COMMANDS:
        of_etcdctl, _ = program.find(name.split())
        assert of_etcdctl is not None, name
        about = f"{of_etcdctl.summary[0].upper()}{of_etcdctl.summary[1:]}."
        usage = f"[OPTIONS] {of_etcdctl.arguments}".rstrip()
        return click.Command(name, params=[*map(option_of, of_etcdctl.flags)], help=about, options_metavar=usage)
    command: click.Command | None = more.commands
    for word in name.split():
        assert isinstance(command, click.Group), name
        command = command.get_command(click.Context(command), word)
    assert command is not None, name
    return command


def _flags(parameters: Iterable[click.Parameter], context: click.Context) -> str:
    options = (one for one in parameters if isinstance(one, click.Option))
    records = ((option.get_help_record(context), option.default) for option in options)
    return markdown.table(("flag", "meaning"), (_row(*record, default) for record, default in records if record))


def _row(names: str, text: str, default: object) -> tuple[str, str]:
    """The choices in `--format [a|b]` move to the meaning, because a bar ends a cell."""
    if type(default) in (str, int, float) and default not in ("", 0, "0") and "default" not in text.lower():
        text += f" [default: {default}]"  # `--help` leaves some out
    if choices := re.search(r" \[?(\S+\|[^\s\]]+)\]?$", names):
        names = f"{names[: choices.start()]} VALUE"
        text = f"One of {', '.join(f'`{one}`' for one in choices[1].split('|'))}. {text}"
    return f"`{names}`", markdown.line(text)
