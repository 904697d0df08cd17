"""Writes JSON strings as Go does (Go 1.19: encoding/json).

Go escapes `<`, `>`, `&`, U+2028 and U+2029. Of the control characters, only tab, newline and carriage return have a
short form. Each byte that is not UTF-8 (a surrogate escape) becomes `\\ufffd`. All other characters stay as they are.
"""

from __future__ import annotations

import re
from typing import Final

_SPECIAL: Final = re.compile(r'[\x00-\x1f"\\<>&\u2028\u2029\ud800-\udfff]')
_ESCAPES: Final = {
    **{chr(code): f"\\u{code:04x}" for code in (*range(0x20), *b"<>&", 0x2028, 0x2029)},
    "\t": r"\t",
    "\n": r"\n",
    "\r": r"\r",
    '"': r"\"",
    "\\": r"\\",
}


def quote(text: str) -> str:
    """`text` as a JSON string, with its quotes."""
    if not text.isprintable():
        return f'"{_SPECIAL.sub(_escape, text)}"'
    # Only these five printable characters need escapes. The expression would call `_escape` for each quote, and many
    # values are JSON themselves.
    if "\\" in text:
        text = text.replace("\\", r"\\")
    if '"' in text:
        text = text.replace('"', r"\"")
    if "<" in text or ">" in text or "&" in text:
        text = text.replace("<", r"\u003c").replace(">", r"\u003e").replace("&", r"\u0026")
    return f'"{text}"'


def _escape(match: re.Match[str]) -> str:
    return _ESCAPES.get(match[0], r"\ufffd")
