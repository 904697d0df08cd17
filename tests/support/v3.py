"""Requests to the v3 API, with keys and values as text instead of base64."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Mapping
from typing import Any, Final

from tests.support.cluster import Member
from tests.support.http_fakes import Answer, Api, running_api
from tests.support.passwords import basic
from tests.support.v3_json import decoded, encoded
from tests.support.v3_transports import Grpc, Http, WebSockets
from tests.support.waiting import until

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


ALL = ((Http, True), (Http, False), (Grpc, True))
"""Pairs of a transport, and whether the fast lane is on."""
DUPLEX = ((WebSockets, True), (Grpc, True))


def run(scenario, transports=ALL, **options):
    """Runs a coroutine function with a new API, once on each transport. `options` are fields of `Config`."""

    async def main(transport, fast_lane):
        async with running_api(fast_lane=fast_lane, **options) as api:
            api.transport = transport(api)
            await scenario(api)

    for transport, fast_lane in transports:
        try:
            asyncio.run(main(transport, fast_lane))
        except Exception as failure:
            failure.add_note(f"on {transport.__name__}, with {fast_lane=}")
            raise


def _transport(api):
    return getattr(api, "transport", None) or Http(api)


async def ask(api: Api, path: str, message: Mapping[str, Any], authorization: str = "", **metadata: str) -> Answer:
    return await _transport(api).ask(path, encoded(message), _with_token(metadata, authorization))


@contextlib.asynccontextmanager
async def streaming(api, path, *messages, token="", **metadata):
    async with _transport(api).stream(path, encoded(list(messages)), _with_token(metadata, token)) as stream:
        yield Messages(stream)


def _with_token(metadata, token):
    return {**metadata, "token": token} if token else metadata


class Messages:
    def __init__(self, stream):
        self._stream = stream

    async def send(self, message):
        """Only on the `DUPLEX` transports."""
        await self._stream.send(encoded(message))

    async def next(self):
        """The next response, with `revision` in place of its header."""
        found = await self._stream.receive()
        assert "result" in found, found
        message = decoded(found["result"])
        message["revision"] = int(message.pop("header", {}).get("revision", 0))
        return message

    async def changes(self):
        """Type, key and value of each event in the next response."""
        events = (await self.next())["events"]
        return [(one.get("type", "PUT"), one["kv"]["key"], one["kv"].get("value")) for one in events]

    async def error(self):
        """The code and the text with which the stream ends."""
        error = (await self._stream.receive())["error"]
        return error["grpc_code"], error["message"].removeprefix("etcdserver: ")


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


async def enable_v2_users(api):
    """Returns the HTTP Basic header of v2's root."""
    await api.ask("PUT", "/v2/auth/users/root", json.dumps({"user": "root", "password": "secret"}))
    assert (await api.ask("PUT", "/v2/auth/enable")).status == 200
    return basic("root", "secret")


async def compact_physically(api, revision):
    """The fake member has no regular work, so this frees the memory."""
    store = api.node.state.v3.store
    compacting = asyncio.create_task(result(api, "kv/compaction", {"revision": revision, "physical": True}))
    await until(lambda: store.keys.compacted == revision)
    await api.ask("GET", "/version")
    assert not compacting.done()
    while store.trim(1000):
        pass
    await compacting
