"""Reads the file of `etcdpyctl import`: a sequence of JSON values, on one line each or formatted.

A value is a node with all nodes in it, a response of `/v2/keys` with such a node, or a list of these."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any, Final

from etcdpy.client import Node
from etcdpy.client.keys import path_of
from etcdpy.mirror.text_files import decode
from etcdpy.mirror.tree import parents

_NEXT: Final = re.compile(r"[^\s\x1a]")
"""Some Windows programs end a file with Ctrl-Z."""


def read_nodes(content: bytes) -> list[Node]:
    """Each key once, as its last line has it. Raises ValueError with the number of an invalid line."""
    text, decoder = decode(content), json.JSONDecoder()
    nodes: dict[str, Node] = {}
    end = 0
    while found := _NEXT.search(text, end):
        start = found.start()
        try:
            value, end = decoder.raw_decode(text, start)
            nodes.update((node.key, node) for node in _flatten(value))
        except (ValueError, RecursionError) as error:
            is_inside = isinstance(error, json.JSONDecodeError) and text[start : start + 2] in ("{\n", "[\n")
            raise _invalid(text, getattr(error, "pos", start) if is_inside else start, error) from None
    for key in nodes:
        for parent in parents(key):
            if parent in nodes and not nodes[parent].dir:
                raise ValueError(f"the file has a value for {parent}, but also the key {key} below it")
    return [*nodes.values()]


def _invalid(text: str, position: int, error: Exception) -> ValueError:
    number = text.count("\n", 0, position) + 1
    line = text[text.rfind("\n", 0, position) + 1 :].partition("\n")[0].strip()
    reason = error.msg if isinstance(error, json.JSONDecodeError) else error
    return ValueError(f"line {number} is not an exported key: {line[:80]} ({reason})")


def _flatten(value: Any) -> Iterator[Node]:
    waiting = [*reversed(value)] if isinstance(value, list) and value else [value]
    while waiting:
        fields = waiting.pop()
        if isinstance(fields, dict) and "node" in fields:
            fields = fields["node"]
        if not isinstance(fields, dict):
            raise ValueError("expected an object with a key")
        node, children = _node(fields), fields.get("nodes") or []
        if not isinstance(children, list) or (children and not node.dir):
            raise ValueError(f"{node.key}: only a directory has nodes, as a list")
        if node.key != "/":
            yield node
        waiting += reversed(children)


def _node(fields: dict[str, Any]) -> Node:
    is_directory = fields.get("dir") is True
    key = fields.get("key", "" if is_directory else None)  # the root has no key
    value, ttl, created = None if is_directory else fields.get("value"), fields.get("ttl"), fields.get("createdIndex")
    if not isinstance(key, str) or not (is_directory or key.strip("/")):
        raise ValueError(f"key {key!r}: expected a path")
    if not is_directory and not isinstance(value, str):
        raise ValueError(f'{key}: expected a text as its value, or "dir": true')
    if ttl is not None and type(ttl) is not int:
        raise ValueError(f"{key}: ttl {ttl!r} is not a whole number")
    path_of(key)
    f"{key}{value}".encode()  # JSON can hold half of a surrogate pair, and UTF-8 can't
    return Node(
        "/" + key.strip("/"),
        value,
        is_directory,
        created_index=created if type(created) is int else 0,
        ttl=None if ttl is None else max(ttl, 1),
    )
