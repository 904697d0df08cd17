"""Text files as editors and shells save them: UTF-8, UTF-16 or UTF-32, with or without a BOM, and any line ending."""

from __future__ import annotations

import codecs
import json


def decode(content: bytes) -> str:
    """The text, with "\\n" between its lines. Raises ValueError with the line that is in another encoding."""
    encoding = encoding_of(content)
    try:
        text = content.decode(encoding)
    except UnicodeDecodeError as error:
        line = _with_newlines(content[: error.start].decode(encoding)).count("\n") + 1
        byte = content[error.start]
        raise ValueError(f"line {line} is not {encoding.upper()} (byte {byte:#04x}): save the file as UTF-8") from None
    # `cat` leaves the BOM of each file at the beginning of a line.
    return "\n".join(line.lstrip("\ufeff") for line in _with_newlines(text).split("\n"))


def encoding_of(content: bytes) -> str:
    """An encoding that neither adds nor removes a BOM, so it is also right for appending."""
    name = json.detect_encoding(content).removesuffix("-sig")
    if name in ("utf-16", "utf-32"):
        return f"{name}-le" if content.startswith(codecs.BOM_UTF16_LE) else f"{name}-be"
    return name


def _with_newlines(text: str) -> str:
    return text.replace("\r\n", "\n").replace("\r", "\n")
