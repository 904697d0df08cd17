"""The messages in docs/troubleshooting.md are those of the code, so a user who searches for one finds its cure.

They are in `text` blocks. Those of other programs, such as pip, make and etcdctl, are in `console` blocks.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator

from tests.support.documentation import ROOT, examples

VARIABLE = "…"
PREFIX = "etcdserver: "
"""The server puts it before the texts of its errors."""


def texts_in(node: ast.AST) -> Iterator[str]:
    """The strings of the code. Docstrings don't count, because they may quote a message that is gone."""
    match node:
        case ast.Expr(value=ast.Constant()):
            return
        case ast.Constant(value=str(text)):
            yield text
        case ast.Constant(value=bytes(data)):
            yield data.decode(errors="replace")
        case ast.JoinedStr(values=parts):
            yield "".join(str(part.value) if isinstance(part, ast.Constant) else VARIABLE for part in parts)
    for child in ast.iter_child_nodes(node):
        yield from texts_in(child)


def has(texts: str, message: str) -> bool:
    """Whether one line has all fixed parts of the message, in their order."""
    parts = message.removeprefix(PREFIX).split(VARIABLE)
    return re.search(".*".join(re.escape(part.strip()) for part in parts if part), texts) is not None


def test_the_code_has_each_message() -> None:
    files = [file for package in ("etcdpy", "cluster", "examples") for file in (ROOT / package).rglob("*.py")]
    files.append(ROOT / "setup.py")
    texts = "\n".join(text for file in files for text in texts_in(ast.parse(file.read_bytes())))
    messages = "".join(examples("docs/troubleshooting.md", "text")).splitlines()
    assert messages
    assert [message for message in messages if not has(texts, message)] == []


def test_a_reworded_message_is_noticed_although_a_docstring_has_it() -> None:
    texts = "\n".join(texts_in(ast.parse('"""the disk a is full"""\nprint(f"the disk {name} has no space")')))
    assert has(texts, "the disk … has no space")
    assert not has(texts, "the disk … is full")
