"""The page of the server's flags, from the table that parses them."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import groupby

from docs.tools import markdown
from etcdpy.server.config.config import FLAGS
from etcdpy.server.config.flags import PREFIX, Flag

INTRODUCTION = """\
These are the flags of `etcdpy`, which runs one member. A flag on the command line has priority over its environment
variable. A [configuration file](run/member.md#configuration) replaces both. A boolean flag needs no value, and takes
one only after `=`, as in `--enable-v2=false`.

`etcdpy` also accepts etcd's other flags, and its older names for these. [Their table](run/etcd.md#flags) says which
of them have an effect."""


def page() -> str:
    return markdown.page("Flags of the server", [INTRODUCTION, *_sections()])


def _sections() -> Iterator[str]:
    for title, flags in groupby((flag for flag in FLAGS if flag.help), lambda flag: flag.section):
        yield f"## {title}"
        for flag in flags:
            yield from (f"### `--{flag.name}`", markdown.line(flag.help), _settings(flag))


def _settings(flag: Flag) -> str:
    unset = "" if "default: " in flag.help else "Not set by default."  # a default such as ${name}.etcd is in the help
    default = f"Default: `{flag.default}`." if flag.default else unset
    variable = PREFIX + flag.name.upper().replace("-", "_")
    return f"{default} Variable: `{variable}`.".lstrip() if flag.in_environment else default
