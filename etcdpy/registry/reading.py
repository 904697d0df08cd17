"""Reads a directory in small parts. With 10,000 files, the JSON of its answer is 2.5 MB, and decoding it at once would
stop the other tasks of the program for 0.1 s."""

from __future__ import annotations

import re
from json import JSONDecoder
from typing import Final

from etcdpy.client.errors import from_body
from etcdpy.client.flow import Flow, Sleep
from etcdpy.client.http import Request
from etcdpy.client.keys import path_of
from etcdpy.client.session import Session
from etcdpy.client.values import Node

PART: Final = 200
"""After this number of files, other tasks have a turn."""

_FILE: Final = re.compile(r'\{"key":"(?:[^"\\]|\\.)*","value":')
"""The beginning of a file. All servers write the fields in this order. Inside a value, the quotes would be escaped."""


def read_files(session: Session, directory: str) -> Flow[Node]:
    """Returns the directory with one list of all files at any depth below it. They have a key, a value and a TTL."""
    answer = yield from session.ask(Request("GET", f"{path_of(directory)}?recursive=true&quorum=true"))
    text = answer.text()
    if answer.status != 200 or not text.startswith('{"action":"get","node":'):
        raise from_body(answer.status, answer.json())
    files = []
    decode = JSONDecoder().raw_decode
    for found in _FILE.finditer(text):
        file, _ = decode(text, found.start())
        files.append(Node(file["key"], file["value"], ttl=file.get("ttl", 0 if "expiration" in file else None)))
        if len(files) % PART == 0:
            yield Sleep(0)
    return Node(directory, dir=True, nodes=tuple(files), index=answer.store_index)
