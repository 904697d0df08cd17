"""The v3 API: keys are read and changed, old revisions are compacted, and watches follow the changes.

Every second user speaks gRPC, the others use the JSON gateway. All work on the same keys, so one history checks both.
"""

from __future__ import annotations

import asyncio
import itertools
import random
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import aclosing
from typing import Any, Final

from tests.jepsen.checks.values import COMPARE_FAILED, KEY_NOT_FOUND
from tests.jepsen.client import Client, Result
from tests.jepsen.connection import ANSWER_SECONDS, READ_SECONDS, Broken, Refused
from tests.jepsen.v3_transports import Gateway, Grpc
from tests.jepsen.workload import User

KEYS: Final = tuple(f"/v3/{name}" for name in "abcde")
ALL: Final = ("/v3/", "/v30")
"""The range of all keys."""
CHANGERS: Final = 6
FOLLOWERS: Final = 9
PAUSE_SECONDS: Final = 0.1
FOLLOW_SECONDS: Final = (1.0, 8.0)
COMPACT_SECONDS: Final = 3.0
KEPT: Final = 30
"""Revisions. A watch that was interrupted for long finds out that they are gone."""
FINISH_SECONDS: Final = 20.0
LAST: Final = "last "
COMPACTED: Final = "compacted"


def users() -> Sequence[User]:
    values = itertools.count(1)
    changers = [Changer(values) for _ in range(CHANGERS)]
    followers = [Follower(*(ALL if number % 3 else (KEYS[-1], ""))) for number in range(FOLLOWERS)]
    everybody = [*changers, *followers, Compactor()]
    return [OverGrpc(user) if number % 2 else user for number, user in enumerate(everybody)]


class OverGrpc:
    def __init__(self, user: User) -> None:
        self._user = user

    async def step(self, client: Client, draw: random.Random) -> None:
        client.v3 = client.grpc
        await self._user.step(client, draw)

    async def finish(self, client: Client) -> None:
        try:
            await self._user.finish(client)
        finally:
            await client.grpc.close()


class Changer:
    def __init__(self, values: Iterator[int]) -> None:
        self._values = values
        self._seen: dict[str, str] = {}

    async def step(self, client: Client, draw: random.Random) -> None:
        key, value, choice = draw.choice(KEYS), str(next(self._values)), draw.random()
        if choice < 0.3:
            found = await read(client, key)
            if found.outcome == "ok" and found.value is not None:
                self._seen[key] = found.value
        elif choice < 0.6:
            await write(client, key, value)
        elif choice < 0.85:
            if choice < 0.75:  # with an older value, the comparison nearly always fails
                self._seen[key] = (await read(client, key)).value or "none"
            await compare_and_swap(client, key, self._seen.get(key, "none"), value)
        else:
            await delete(client, key)
        await asyncio.sleep(draw.uniform(0, PAUSE_SECONDS))

    async def finish(self, client: Client) -> None:
        while (await write(client, KEYS[-1], f"{LAST}{next(self._values)}")).outcome != "ok":
            pass


class Follower:
    """Watches a range of keys. Each watch continues after the last event of the previous one."""

    def __init__(self, key: str, end: str) -> None:
        self._key = key
        self._end = end
        self._after = 0
        self._has_seen_last = False

    async def step(self, client: Client, draw: random.Random) -> None:
        result = await follow(client, self._key, self._end, self._after, draw.uniform(*FOLLOW_SECONDS))
        if result.error == COMPACTED:
            self._after = result.details[0] - 1 if result.details else 0
        elif result.outcome == "ok":
            for event in itertools.chain(*(one for one in result.value["messages"] if isinstance(one, list))):
                self._after = event[0]
                self._has_seen_last = str(event[3]).startswith(LAST)

    async def finish(self, client: Client) -> None:
        """Watches until the last event. So the checks notice any event that is missing before."""
        deadline = time.monotonic() + FINISH_SECONDS
        while not self._has_seen_last and time.monotonic() < deadline:
            await self.step(client, random.Random(0))


class Compactor:
    async def step(self, client: Client, draw: random.Random) -> None:
        await asyncio.sleep(draw.uniform(0, COMPACT_SECONDS))
        found = await read(client, KEYS[0])
        if found.details and (revision := found.details[0] - KEPT) > 0:

            async def work() -> Result:
                await ask(client.v3, "kv/compaction", {"revision": revision})
                return Result(revision)

            await client.do("compact", "/v3/", revision, work, transport=client.v3.name)

    async def finish(self, client: Client) -> None:
        """Nothing."""


# Requests


async def read(client: Client, key: str) -> Result:
    async def work() -> Result:
        answer = await ask(client.v3, "kv/range", {"key": key}, READ_SECONDS)
        value = answer["kvs"][0]["value"] if "kvs" in answer else None
        return Result(value, details=[_revision(answer)])

    return await client.do("read", key, None, work, transport=client.v3.name)


async def write(client: Client, key: str, value: str) -> Result:
    async def work() -> Result:
        return Result(value, details=[_revision(await ask(client.v3, "kv/put", {"key": key, "value": value}))])

    return await client.do("write", key, value, work, transport=client.v3.name)


async def delete(client: Client, key: str) -> Result:
    async def work() -> Result:
        answer = await ask(client.v3, "kv/deleterange", {"key": key})
        if "deleted" not in answer:
            raise Refused(KEY_NOT_FOUND)
        return Result(details=[_revision(answer)])

    return await client.do("delete", key, None, work, transport=client.v3.name)


async def compare_and_swap(client: Client, key: str, old: str, new: str) -> Result:
    async def work() -> Result:
        compare = {"target": "VALUE", "key": key, "value": old}
        answer = await ask(
            client.v3, "kv/txn", {"compare": [compare], "success": [_put(key, new)], "failure": [_get(key)]}
        )
        if "succeeded" in answer:
            return Result([old, new], details=[_revision(answer)])
        exists = "kvs" in answer["responses"][0]["response_range"]
        raise Refused(COMPARE_FAILED if exists else KEY_NOT_FOUND)

    return await client.do("cas", key, [old, new], work, transport=client.v3.name)


async def follow(client: Client, key: str, end: str, after: int, seconds: float) -> Result:
    """Returns the messages of a watch when the connection ends, or after this time."""
    create = {"key": key, "range_end": end, "start_revision": after + 1, "prev_kv": True}
    requests: list[dict[str, Any]] = [{"create_request": create}, {"progress_request": {}}]

    async def work() -> Result:
        messages: list[Any] = []
        reason = None
        try:
            async with asyncio.timeout(seconds), aclosing(client.v3.responses("watch", requests)) as responses:
                async for message in responses:
                    if "compact_revision" in message:
                        return Result(None, None, "fail", COMPACTED, [int(message["compact_revision"])])
                    if "events" in message:
                        messages.append([_event(one) for one in message["events"]])
                    elif "created" not in message:
                        messages.append(_revision(message))
        except TimeoutError:
            reason = "closed by the client"
        except Broken as error:
            reason = error.args[0]
        return Result({"messages": messages}, error=reason)

    return await client.do("follow", key, {"after": after, "end": end}, work, transport=client.v3.name)


def _event(event: Mapping[str, Any]) -> list[Any]:
    pair, before = event["kv"], event.get("prev_kv")
    return [
        int(pair["mod_revision"]),
        event.get("type", "PUT"),
        pair["key"],
        pair.get("value"),
        int(pair.get("create_revision", 0)),
        before and [int(before["mod_revision"]), before["value"]],
    ]


def _put(key: str, value: str) -> dict[str, Any]:
    return {"request_put": {"key": key, "value": value}}


def _get(key: str) -> dict[str, Any]:
    return {"request_range": {"key": key}}


def _revision(answer: Mapping[str, Any]) -> int:
    return int(answer["header"]["revision"])


async def ask(
    transport: Gateway | Grpc, method: str, message: Mapping[str, Any], seconds: float = ANSWER_SECONDS
) -> Any:
    """Returns the answer of a success. Raises Refused or Unknown."""
    try:
        async with asyncio.timeout(seconds), aclosing(transport.responses(method, [message])) as responses:
            [answer] = [response async for response in responses]
    except TimeoutError:
        raise Broken("timeout") from None
    return answer
