"""Renders Google-style docstrings as Markdown: a summary, more paragraphs, and then sections such as `Args:`."""

from __future__ import annotations

import re
import textwrap

from docs.tools import markdown

_SECTION = re.compile(r"^(Args|Attributes|Returns|Yields|Raises|Example):\n((?:    .*\n|\n)+)", re.MULTILINE)


def render(docstring: str) -> str:
    """Convert a docstring without its source indentation, as `ast.get_docstring` returns it."""
    introduction, *rest = _SECTION.split(docstring + "\n")
    blocks = [markdown.paragraphs(introduction)]
    for title, body, following in zip(rest[::3], rest[1::3], rest[2::3], strict=True):
        blocks += [_section(title, textwrap.dedent(body).strip()), markdown.paragraphs(following)]
    return "\n\n".join(filter(None, blocks))


def has_summary(docstring: str) -> bool:
    """Return whether the docstring starts with prose, as opposed to a section or nothing."""
    return bool(_SECTION.split(docstring + "\n")[0].strip())


def _section(title: str, body: str) -> str:
    if title == "Example":
        return f"**Example:**\n\n{markdown.code(body, 'python')}"
    if title in ("Returns", "Yields"):
        return f"**{title}:** {markdown.line(body)}"
    label = "Arguments" if title == "Args" else title
    return "\n".join([f"**{label}:**", "", *map(_item, re.split(r"\n(?=\S)", body))])


def _item(text: str) -> str:
    names, colon, description = text.partition(": ")
    if not colon:
        raise ValueError(f"docstring item {text!r}: expected `name: description`")
    quoted = ", ".join(f"`{name}`" for name in names.split(", "))
    return f"- {quoted}: {markdown.line(description)}"
