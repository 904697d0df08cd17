"""Reads PEM files (RFC 7468) as people save them. It needs only the standard library, so the client uses it, too.

PEM is ASCII. So a file in UTF-16 or UTF-32 is the same text with zero bytes in between, and even a file that was joined
from parts in several encodings can be read. Byte order marks, line ends, indentation and empty lines don't matter. A
block that is commented out doesn't count.
"""

from __future__ import annotations

import os
import re
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

_BLOCK = re.compile(
    rb"(?:^|(?<=\r)|(?<=-----))(?:[ \t]|\xef\xbb\xbf|\xff\xfe|\xfe\xff)*"
    rb"(?P<block>-----BEGIN (?P<label>[A-Z0-9 #.]+)-----(?:(?P<body>(?:(?!-----).)*)-----END (?P=label)-----)?)",
    re.MULTILINE | re.DOTALL,
)
_DER_SEQUENCE = (b"\x30\x81", b"\x30\x82")
_OWN_DESCRIPTORS = "/proc/self/fd"


class Block(NamedTuple):
    """`text` is the block in clean form. `start` and `end` are its place in the bytes of the file."""

    label: str
    text: bytes
    start: int
    end: int


def blocks(data: bytes) -> list[Block]:
    """Raises ValueError if a block has no end, as in a file that is half written."""
    places = [place for place, byte in enumerate(data) if byte] if b"\0" in data else range(len(data))
    found = []
    for match in _BLOCK.finditer(data.replace(b"\0", b"")):
        label = match["label"].decode()
        if match["body"] is None:
            raise ValueError(f"a {label} block has no END line")
        lines = [line.strip() for line in match["body"].splitlines()]
        headers = [line for line in lines if b":" in line]  # of a key that is encrypted in the old way
        body = [*headers, b""] if headers else []
        body += [word for line in lines if b":" not in line for word in line.split()]
        text = b"\n".join([b"-----BEGIN %s-----" % match["label"], *body, b"-----END %s-----\n" % match["label"]])
        found.append(Block(label, text, places[match.start("block")], places[match.end() - 1] + 1))
    return found


def cleaned(data: bytes) -> bytes:
    """All blocks, in clean form. Raises ValueError if there is none."""
    found = blocks(data)
    if not found:
        hint = "; convert DER with 'openssl x509 -inform der'" if data.startswith(_DER_SEQUENCE) else ""
        raise ValueError(f"no certificate or key in PEM format{hint}")
    return b"".join(block.text for block in found)


def replaced(data: bytes, block: Block, text: bytes) -> bytes:
    """The file with `text` in place of the block, in the block's encoding and with its line ends."""
    old = data[block.start : block.end]
    padding = old[1 : old.index(b"-", 1)]
    line_end = re.search(rb"\r\n|\r|\n|$", old.replace(b"\0", b""))
    new = ((line_end and line_end[0]) or b"\n").join(text.splitlines())
    return data[: block.start] + padding.join(bytes([byte]) for byte in new) + data[block.end :]


@contextmanager
def for_openssl(path: str | os.PathLike[str]) -> Iterator[str]:
    """The path of the file, or of a clean copy: `ssl` reads keys only from files. On Linux, the copy is in memory.
    Raises OSError, ValueError."""
    with open(path, "rb") as file:
        data = file.read()
    clean = cleaned(data)
    if clean == data and os.path.isfile(path):
        yield os.fspath(path)
    elif hasattr(os, "memfd_create") and os.path.isdir(_OWN_DESCRIPTORS):
        with open(os.memfd_create("pem"), "wb", buffering=0) as memory:
            memory.write(clean)
            yield f"{_OWN_DESCRIPTORS}/{memory.fileno()}"
    else:
        with tempfile.TemporaryDirectory() as folder:  # Windows can't open a NamedTemporaryFile a second time
            with open(os.path.join(folder, "copy.pem"), "wb") as copy:
                copy.write(clean)
            yield copy.name
