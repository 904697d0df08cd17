"""Values as the browser gets them. A value is bytes, and need not be text."""

from __future__ import annotations

import base64
import codecs
import re
from collections.abc import Mapping
from typing import Any, Final

PREVIEW_BYTES: Final = 300
SHOWN_BYTES: Final = 256 << 10

_CONTROL: Final = re.compile(rb"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]")


def preview(value: bytes) -> Mapping[str, Any]:
    """For a row of the tree. `text` is the beginning, or None if that is binary."""
    beginning = value[:PREVIEW_BYTES]
    try:
        text = codecs.getincrementaldecoder("utf-8")().decode(beginning, final=beginning == value)
    except UnicodeDecodeError:
        text = None
    return {"text": None if _CONTROL.search(beginning) else text, "size": len(value)}


def content(value: bytes) -> Mapping[str, Any]:
    """A long value is cut."""
    return {"base64": base64.b64encode(value[:SHOWN_BYTES]).decode(), "size": len(value)}
