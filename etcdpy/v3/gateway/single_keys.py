"""Recognises the two most frequent requests by a pattern: to put and to read one key, without options.

Parsing their JSON would take as long as all other work for them.
"""

from __future__ import annotations

import re
from binascii import a2b_base64
from typing import Final

from etcdpy.v3.commands import Put, Range

_BASE64: Final = rb'"([A-Za-z0-9+/]++={0,2})"'
_RANGE: Final = re.compile(rb'\{"key": ?%b\}' % _BASE64)
_PUT: Final = re.compile(rb'\{"key": ?%b, ?"value": ?%b\}' % (_BASE64, _BASE64))


def simple_put(body: bytes) -> Put | None:
    found = _PUT.fullmatch(body)
    if found is None:
        return None
    key, value = _decoded(found[1]), _decoded(found[2])
    return Put(key, value) if key and value else None


def simple_range(body: bytes) -> Range | None:
    found = _RANGE.fullmatch(body)
    key = b"" if found is None else _decoded(found[1])
    return Range(key) if key else None


def _decoded(text: bytes) -> bytes:
    """Empty if the padding is wrong."""
    return b"" if len(text) % 4 else a2b_base64(text)
