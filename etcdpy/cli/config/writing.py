"""Renders a document as the text of a file, and replaces a file atomically."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from etcdpy.base.files import staged
from etcdpy.cli.config.values import Document, Literal, Null, Value, quoted, with_types
from etcdpy.cli.config.variables import as_assignments, variables_of

FORMATS: Final = ("json", "yaml", "env")


def render(document: Document, key: str, format: str, *, typed: bool, prefix: str) -> str:
    """`typed` applies to JSON and YAML, and `prefix` to env. Raises ValueError."""
    if format == "env":
        return as_assignments(variables_of(document, key, prefix))
    value = with_types(document) if typed else document
    if format == "json":
        return _json(value, "\n") + "\n"
    from etcdpy.cli.config.yaml_format import write_yaml

    return write_yaml(value)


def _json(value: Value, newline: str) -> str:
    if isinstance(value, str):
        return value if isinstance(value, Literal | Null) else quoted(value)
    indented = newline + "  "
    if isinstance(value, list):
        start, end, items = "[", "]", [_json(item, indented) for item in value]
    else:
        start, end, items = "{", "}", [f"{quoted(name)}: {_json(item, indented)}" for name, item in value.items()]
    return start + indented + f",{indented}".join(items) + newline + end if items else start + end


def replace_file(path: Path, text: str) -> None:
    """A reader sees the old or the new content. Only the owner can ever read the new file. Raises OSError.

    A symlink is replaced, so that whoever can create one can't choose which file is overwritten."""
    is_descriptor = path.is_symlink() and os.readlink(path).startswith(("/proc/", "fd/"))  # such as /dev/stdout
    if is_descriptor or (path.exists() and not path.is_file()):
        raise OSError("it exists, and is not a regular file")
    with staged(path, text.encode()) as temporary:
        os.replace(temporary, path)
