"""A client that does one thing at a time, and writes down each attempt.

It never retries and never asks another member. So the checks see exactly what the member answered."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any, Final
from urllib.parse import quote

from tests.jepsen.connection import Answer, Connection, Refused, Unknown
from tests.jepsen.history import Outcome, Recorder
from tests.jepsen.remote import Remote
from tests.jepsen.v3_transports import Gateway, Grpc

NO_SUCH_KEY: Final = 100
PAUSE_SECONDS: Final = 0.2
"""After an operation without an answer, for example because the member is down."""


@dataclass(frozen=True, slots=True)
class Result:
    value: Any = None
    index: int | None = None
    """The `modifiedIndex` of the node in the answer."""
    outcome: Outcome = "ok"
    error: int | str | None = None
    details: list[Any] | None = None
    """Of a watch: what each event replaced."""


class Client:
    def __init__(self, recorder: Recorder, member: str, host: str, port: int, remote: Remote | None = None) -> None:
        self.member = member
        self.remote = remote
        """Only for the workloads of `workloads/programs.py`."""
        self.connection = Connection(host, port)
        self.grpc = Grpc(host, port)
        self.v3: Gateway | Grpc = Gateway(self.connection)
        self._recorder = recorder
        self._process = recorder.new_process()

    def close(self) -> None:
        self.connection.close()
        if self.remote:
            self.remote.close()

    def begin_anew(self) -> None:
        """From now on, this is another client of the same member."""
        self.close()
        self._process = self._recorder.new_process()

    async def do(self, f: str, key: str, asked: Any, work: Callable[[], Awaitable[Result]], **fields: Any) -> Result:
        """Records one operation. `work` sends at most one write. `fields` are further fields of the line `invoke`."""
        self._write("invoke", f, key, asked, **fields)
        try:
            result = await work()
        except Refused as error:
            result = Result(asked, None, "fail", error.args[0])
        except Unknown as error:
            result = Result(asked, None, "info", error.args[0])
        store_index = self.connection.store_index or None if result.outcome == "ok" else None
        found = {"index": result.index, "store_index": store_index, "error": result.error, "details": result.details}
        self._write(result.outcome, f, key, result.value, **{k: v for k, v in found.items() if v is not None})
        if result.outcome == "info":
            self._process = self._recorder.new_process()
        if isinstance(result.error, str):
            await asyncio.sleep(PAUSE_SECONDS)
        return result

    def _write(self, type: str, f: str, key: str, value: Any, **fields: Any) -> None:
        self._recorder.write(self._process, type, f, value, key=key, member=self.member, **fields)

    async def read(self, key: str, *, quorum: bool = True) -> Result:
        async def work() -> Result:
            answer = await self.get(key, quorum=quorum)
            return Result() if answer is None else Result(answer.node["value"], answer.node["modifiedIndex"])

        return await self.do("read" if quorum else "local-read", key, None, work)

    async def get(self, key: str, *, quorum: bool = True) -> Answer | None:
        """A part of an operation: the answer, or None if there is no such key."""
        parameters = "?quorum=true&sorted=true" if quorum else ""
        try:
            return await self.connection.ask("GET", path(key) + parameters)
        except Refused as error:
            if error.args[0] == NO_SUCH_KEY:
                return None
            raise

    async def write(self, key: str, value: str, ttl: int | None = None) -> Result:
        lifetime: dict[str, Any] = {} if ttl is None else {"ttl": ttl}
        return await self._put("write", key, value, {"value": value, **lifetime}, **lifetime)

    async def create(self, key: str, value: str) -> Result:
        return await self._put("create", key, value, {"value": value, "prevExist": "false"})

    async def cas(self, key: str, old: str, new: str) -> Result:
        return await self._put("cas", key, [old, new], {"value": new, "prevValue": old})

    async def cas_index(self, key: str, old: str, new: str, previous_index: int) -> Result:
        """`old` is the value that this client saw with this index."""
        form = {"value": new, "prevIndex": previous_index}
        return await self._put("cas-index", key, [old, new], form, previous_index=previous_index)

    async def refresh(self, key: str, ttl: int) -> Result:
        return await self._put("refresh", key, None, {"refresh": "true", "prevExist": "true", "ttl": ttl}, ttl=ttl)

    async def delete(self, key: str) -> Result:
        async def work() -> Result:
            return Result(None, (await self.connection.ask("DELETE", path(key))).node["modifiedIndex"])

        return await self.do("delete", key, None, work)

    async def _put(self, f: str, key: str, value: Any, form: dict[str, Any], **fields: Any) -> Result:
        async def work() -> Result:
            return Result(value, (await self.connection.ask("PUT", path(key), form)).node["modifiedIndex"])

        return await self.do(f, key, value, work, **fields)


def path(key: str) -> str:
    return f"/v2/keys{quote(key)}"
