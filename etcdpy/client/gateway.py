"""Calls to the JSON gateway of the v3 API. The client for v2 needs them for the members of a store without v2."""

from __future__ import annotations

import json
from typing import Any, Final

from etcdpy.client.errors import PermissionDenied, from_body
from etcdpy.client.flow import Flow
from etcdpy.client.http import JSON, Answer, Request
from etcdpy.client.session import Session

NEEDS_TOKEN: Final = ("user name is empty", "invalid auth token", "revision of auth store is old")
"""A request with one of these errors had no effect."""


def call(session: Session, path: str, fields: dict[str, Any], *, read_only: bool = False) -> Flow[dict[str, Any]]:
    """Returns the response. `path` is what follows `/v3/`. If v3 has authentication, the session's user logs in."""
    answer = yield from _post(session, path, fields, read_only=read_only)
    if session.login is not None and _needs_token(answer):
        session.token = ""
        login = json.dumps(dict(zip(("name", "password"), session.login, strict=True)))
        request = Request("POST", "/v3/auth/authenticate", login, JSON, anonymous=True, read_only=True)
        session.token = _body((yield from session.ask(request)))["token"]
        answer = yield from _post(session, path, fields, read_only=read_only)
    return _body(answer)


def _post(session: Session, path: str, fields: dict[str, Any], *, read_only: bool) -> Flow[Answer]:
    """Without a token, the request has the user's name and password. v3 needs them if only v2 has authentication."""
    token = session.token
    headers = f"{JSON}Authorization: {token}\r\n" if token else JSON
    body = json.dumps(fields)
    return session.ask(Request("POST", f"/v3/{path}", body, headers, anonymous=bool(token), read_only=read_only))


def _needs_token(answer: Answer) -> bool:
    return answer.status >= 400 and any(text in answer.text() for text in NEEDS_TOKEN)


def _body(answer: Answer) -> dict[str, Any]:
    body = answer.json()
    if answer.status < 400 and isinstance(body, dict):
        return body
    error = from_body(answer.status, body)
    if answer.status == 403 or _needs_token(answer) or "authentication failed" in error.message:
        raise PermissionDenied(f"{error.message} (the v3 API needs the name and password of a user who may do this)")
    raise error
