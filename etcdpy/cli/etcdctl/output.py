"""etcdctl's output: v2's keys in the formats `simple`, `extended` and `json`, and v3's sizes and tables."""

from __future__ import annotations

import math
import sys
from collections.abc import Sequence
from typing import Any, Final

from etcdpy.base.golang.json_string import quote
from etcdpy.client.http import Answer

KEY_FORMATS: Final = ("simple", "extended", "json")
UNITS: Final = ("B", "kB", "MB", "GB", "TB", "PB", "EB")


def print_answer(answer: Answer, output: str) -> None:
    print_event(answer.json(), answer.store_index, output)


def print_event(event: dict[str, Any], index: int, output: str) -> None:
    node, previous = event["node"], event.get("prevNode")
    is_removal = event["action"] == "delete"
    if output == "simple":
        put(f"PrevNode.Value: {previous.get('value', '')}" if is_removal and previous else node.get("value", ""))
    elif output == "extended":
        put(f"Key: {node.get('key', '')}")
        put(f"Created-Index: {node.get('createdIndex', 0)}")
        put(f"Modified-Index: {node.get('modifiedIndex', 0)}")
        if previous is not None:
            put(f"PrevNode.Value: {previous.get('value', '')}")
        put(f"TTL: {node.get('ttl', 0)}")
        put(f"Index: {index}")
        if not is_removal:
            put("")
            put(node.get("value", ""))
    elif output == "json":
        before = "null" if previous is None else _json(previous)
        put(f'{{"action":{quote(event["action"])},"node":{_json(node)},"prevNode":{before}}}')
    else:
        print("Unsupported output format:", output, file=sys.stderr)


def put(line: str) -> None:
    """Prints a line. Bytes that are not UTF-8 stay unchanged."""
    sys.stdout.buffer.write(line.encode("utf-8", "surrogateescape") + b"\n")
    sys.stdout.buffer.flush()


def _json(node: dict[str, Any]) -> str:
    """A node in the format of Go's client, which always writes `value` and `nodes`."""
    nodes = "null" if node.get("nodes") is None else f"[{','.join(map(_json, node['nodes']))}]"
    fields = [f'"key":{quote(node.get("key", ""))}']
    if node.get("dir"):
        fields.append('"dir":true')
    fields += [f'"value":{quote(node.get("value", ""))}', f'"nodes":{nodes}']
    fields += [f'"{name}":{node.get(name, 0)}' for name in ("createdIndex", "modifiedIndex")]
    if "expiration" in node:
        fields.append(f'"expiration":"{node["expiration"]}"')
    if node.get("ttl"):
        fields.append(f'"ttl":{node["ttl"]}')
    return "{" + ",".join(fields) + "}"


def size(number: int) -> str:
    """Like `humanize.Bytes` in Go: two digits, or all of a larger number."""
    power = 0 if number < 10 else min(int(math.log(number, 1000)), len(UNITS) - 1)
    value = math.floor(number / 1000**power * 10 + 0.5) / 10
    return f"{value:.{int(power > 0 and value < 10)}f} {UNITS[power]}"


def table(names: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Headings are centred, and cells are aligned to the right."""
    widths = [max(map(len, column)) for column in zip(names, *rows, strict=True)]
    border = "+".join(["", *("-" * (width + 2) for width in widths), ""])

    def line(cells: Sequence[str], alignment: str) -> str:
        return "|".join(["", *(f" {text:{alignment}{width}} " for text, width in zip(cells, widths, strict=True)), ""])

    return "\n".join([border, line(names, "^"), border, *(line(row, ">") for row in rows), border])
