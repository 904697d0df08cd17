"""Requests to the v3 API, with keys and values as text instead of base64."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, Final

from tests.support.cluster import Member
from tests.support.http_fakes import Answer, Api
from tests.support.v3_json import decoded, encoded

ADMINISTRATOR: Final[tuple[tuple[str, dict[str, str]], ...]] = (
    ("auth/user/add", {"name": "root", "password": "other"}),
    ("auth/user/grant", {"user": "root", "role": "root"}),
    ("auth/enable", {}),
)
"""Switches authentication on."""


class Refused(Exception):
    """A member has answered with an error. The argument is its text."""


def call(member: Member, path: str, message: Mapping[str, Any]) -> Any:
    """Sends the request to a real member. Returns the answer with its header."""
    answer = member.request("POST", f"/v3/{path}", json.dumps(encoded(message)))
    if answer.status != 200:
        raise Refused(answer.json["error"])
    return decoded(answer.json)


async def ask(api: Api, path: str, message: Mapping[str, Any], authorization: str = "") -> Answer:
    headers = f"Authorization: {authorization}\r\n" if authorization else ""
    return await api.ask("POST", f"/v3/{path}", json.dumps(encoded(message)), headers=headers)


async def result(api: Api, path: str, message: Mapping[str, Any], authorization: str = "") -> Any:
    """The answer, without its header. The request must succeed."""
    answer = await ask(api, path, message, authorization)
    assert answer.status == 200, answer.body
    found = decoded(json.loads(answer.body))
    found.pop("header", None)
    return found


async def refusal(api: Api, path: str, message: Mapping[str, Any], authorization: str = "") -> tuple[int, str]:
    """The status and the text of an error, without `etcdserver: `."""
    answer = await ask(api, path, message, authorization)
    found = json.loads(answer.body)
    assert found["error"] == found["message"]
    return answer.status, found["error"].removeprefix("etcdserver: ")


async def log_in(api: Api, name: str, password: str = "other") -> str:
    """The user's token."""
    return str((await result(api, "auth/authenticate", {"name": name, "password": password}))["token"])


async def enable_users(api: Api) -> tuple[str, str]:
    """Returns the tokens of `root` and `ann`. The role `app` lets `ann` read the key `r`, and write the key `w`."""
    requests: tuple[tuple[str, Mapping[str, Any]], ...] = (
        ("auth/role/add", {"name": "app"}),
        ("auth/role/grant", {"name": "app", "perm": {"permType": "READ", "key": "r"}}),
        ("auth/role/grant", {"name": "app", "perm": {"permType": "WRITE", "key": "w"}}),
        ("auth/user/add", {"name": "ann", "password": "other"}),
        ("auth/user/grant", {"user": "ann", "role": "app"}),
    )
    for path, message in (*requests, *ADMINISTRATOR):
        await result(api, path, message)
    return await log_in(api, "root"), await log_in(api, "ann")
