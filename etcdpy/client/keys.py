"""Requests to `/v2/keys`, and their answers."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from typing import Any
from urllib.parse import quote, urlencode

from etcdpy.client.errors import CompareFailed, KeyNotFound, from_body
from etcdpy.client.flow import Flow
from etcdpy.client.http import FORM, Answer, Request
from etcdpy.client.session import Session
from etcdpy.client.values import Event, Node, read_event, read_node


def path_of(key: str) -> str:
    """The path of a key in URLs. Raises ValueError for a key that servers would change or refuse."""
    parts = key.strip("/").split("/")
    if any(part in (".", "..") for part in parts) or ("" in parts and len(parts) > 1):
        raise ValueError(f"key {key!r}: '.', '..' and empty names are not allowed in a key")
    slash = "/" if key.endswith("/") and key != "/" else ""
    return "/v2/keys/" + quote("/".join(parts), errors="surrogateescape") + slash


def get(
    session: Session,
    key: str,
    *,
    recursive: bool = False,
    sort: bool = False,
    quorum: bool = False,
    timeout: float | None = None,
) -> Flow[Node]:
    query = urlencode(flags(recursive=recursive, sorted=sort, quorum=quorum)) if recursive or sort or quorum else ""
    answer = yield from session.ask(Request("GET", f"{path_of(key)}?{query}" if query else path_of(key)), timeout)
    return read_node(_body(answer)["node"], answer.store_index)


def listing(session: Session, key: str) -> Flow[list[Node]]:
    """The nodes of a directory. For a file, the file itself."""
    node = yield from get(session, key, sort=True)
    return list(node.nodes) if node.dir else [node]


def put(
    session: Session, key: str, value: str, ttl: int | None, timeout: float | None = None, /, **conditions: str
) -> Flow[Event]:
    return _write(session, "PUT", key, {"value": checked_value(value), **lifetime(ttl), **conditions}, timeout)


def post(session: Session, directory: str, value: str, ttl: int | None, *, timeout: float | None = None) -> Flow[Event]:
    """Creates a key in the directory. The server gives it a name that is larger than all earlier ones."""
    return _write(session, "POST", directory, {"value": checked_value(value), **lifetime(ttl)}, timeout)


def make_directory(session: Session, key: str, ttl: int | None) -> Flow[Event]:
    return _write(session, "PUT", key, {"dir": "true", "prevExist": "false", **lifetime(ttl)})


def refresh(
    session: Session, key: str, ttl: int, *, previous_index: int | None = None, timeout: float | None = None
) -> Flow[Event]:
    """Changes only the TTL. Watches get no event for this."""
    condition = {"prevExist": "true"} if previous_index is None else {"prevIndex": str(previous_index)}
    return _write(session, "PUT", key, {"refresh": "true", **lifetime(ttl), **condition}, timeout)


def delete(session: Session, key: str, timeout: float | None = None, /, **parameters: str) -> Flow[Event]:
    return _write(session, "DELETE", key, parameters, timeout)


def flags(**wanted: bool) -> dict[str, str]:
    """A parameter for each true value."""
    return {name: "true" for name, is_wanted in wanted.items() if is_wanted}


def condition(previous_value: str | None, previous_index: int | None) -> dict[str, str]:
    """The parameters of a comparison. Raises ValueError for values that the server treats as "no condition", because
    the write would always succeed."""
    if previous_value is None and previous_index is None:
        raise ValueError("a comparison needs previous_value or previous_index")
    found = {}
    if previous_value is not None:
        if not checked_value(previous_value, "previous_value"):
            raise ValueError("previous_value '': the server does not compare with an empty value; use previous_index")
        found["prevValue"] = previous_value
    if previous_index is not None:
        if isinstance(previous_index, bool) or not isinstance(previous_index, int) or previous_index < 1:
            raise ValueError(f"previous_index {previous_index!r}: expected a whole number above 0")
        found["prevIndex"] = str(previous_index)
    return found


def checked_value(value: str, name: str = "value") -> str:
    if not isinstance(value, str):
        raise TypeError(f"{name} {value!r}: expected text, not {type(value).__name__}")
    return value


def checked_ttl(ttl: int) -> int:
    if isinstance(ttl, bool) or not isinstance(ttl, int) or ttl < 1:
        raise ValueError(f"ttl {ttl!r}: expected a whole number of seconds above 0")
    return ttl


def lifetime(ttl: int | None) -> dict[str, str]:
    return {} if ttl is None else {"ttl": str(checked_ttl(ttl))}


def _write(
    session: Session, method: str, key: str, parameters: Mapping[str, str], timeout: float | None = None
) -> Flow[Event]:
    """The parameters of PUT and POST are in the body, because they may be long."""
    fields = urlencode(parameters, errors="surrogateescape")
    if method == "DELETE":
        request = Request(method, f"{path_of(key)}?{fields}" if fields else path_of(key))
    else:
        request = Request(method, path_of(key), fields, FORM)
    answer = yield from session.ask(request, timeout)
    return read_event(_body(answer))


def _body(answer: Answer) -> dict[str, Any]:
    body = answer.json()
    if answer.status >= 400 or not isinstance(body, dict) or "node" not in body:
        raise from_body(answer.status, body)
    return body


def await_earlier_writes(session: Session, key: str, timeout: float | None) -> Flow[None]:
    """Even a quorum read can overtake a write whose response is missing. This deletion of `key` comes after the write
    in the log, and its condition is never true."""
    with contextlib.suppress(KeyNotFound, CompareFailed):
        yield from delete(session, key, timeout, prevIndex=str(2**63 - 1))
