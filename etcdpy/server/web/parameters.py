"""Reads the parameters of a query. Raises Refusal for an invalid one."""

from __future__ import annotations

from collections.abc import Mapping

from etcdpy.server.web.access import Refusal


def key_in(query: Mapping[str, str], name: str) -> bytes:
    try:
        return bytes.fromhex(query.get(name, ""))
    except ValueError:
        raise Refusal(400, f"{name} is {query[name]!r}, expected a key in hexadecimal") from None


def number_in(query: Mapping[str, str], name: str, default: int = 0) -> int:
    text = query.get(name) or str(default)
    if not (text.isascii() and text.isdigit() and len(text) < 20):
        raise Refusal(400, f"{name} is {text!r}, expected a number")
    return int(text)
