"""Puts help texts and docstrings into Markdown that reads the same in the repository and on the site."""

from __future__ import annotations

import inspect
import re
from collections.abc import Iterable

NOTICE = "<!-- Generated from the code by `make reference`. Change the code, not this file. -->"

_CODE = re.compile(r"(`[^`]+`)")
_FLAG = re.compile(r'(?<![\w="-])--[a-z][\w-]*\w')
_MARKUP = re.compile(r"[*\[\]\\|]|(?<!\w)_|^#")


def page(title: str, blocks: Iterable[str]) -> str:
    return "\n\n".join([f"# {title}", NOTICE, *filter(None, blocks)]) + "\n"


def code(text: str, language: str = "text") -> str:
    return f"```{language}\n{text}\n```"


def line(text: str) -> str:
    """One line. Text in backticks stays code, flags become code, and nothing else is markup."""
    parts = _CODE.split(" ".join(text.split()))
    parts[::2] = [_FLAG.sub(r"`\g<0>`", _MARKUP.sub(r"\\\g<0>", part)).replace("<", "&lt;") for part in parts[::2]]
    return "".join(parts)


def paragraphs(text: str) -> str:
    """An indented paragraph is an example, and so is one that click's `\\b` keeps from being wrapped."""
    return "\n\n".join(_paragraph(one) for one in inspect.cleandoc(text).split("\n\n") if one)


def _paragraph(text: str) -> str:
    if text.startswith(("\b", "  ")):
        return code(inspect.cleandoc("\n" + text.removeprefix("\b\n")))
    return "\n".join(map(line, re.split(r"\n(?=- )", text)))


def table(columns: Iterable[str], rows: Iterable[Iterable[str]]) -> str:
    """Empty without rows."""
    names, lines = list(columns), [f"| {' | '.join(row)} |" for row in rows]
    return "\n".join([f"| {' | '.join(names)} |", "|---" * len(names) + "|", *lines]) if lines else ""


def anchor(heading: str) -> str:
    return "#" + re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")
