"""The two ways to the v3 API of one member. Both send each request once, and raise Refused or Unknown.

Messages have the gateway's form, with keys and values as text. A method is the gateway's path after `/v3/`.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import aclosing
from typing import Any, Final

from etcdpy.base.protocol.methods import METHODS
from etcdpy.server.v3.grpc import codec
from tests.jepsen.connection import CONNECT_SECONDS, NO_CONNECTION, SERVER_ERROR, Broken, Connection, Refused, Unknown
from tests.support.grpc_client import grpc
from tests.support.v3_json import decoded, encoded

Requests = Sequence[Mapping[str, Any]]

_RPCS: Final = {
    "kv/range": "Range",
    "kv/put": "Put",
    "kv/deleterange": "DeleteRange",
    "kv/txn": "Txn",
    "kv/compaction": "Compact",
    "watch": "Watch",
}
_ENUMS: Final = {"target": ("VERSION", "CREATE", "MOD", "VALUE"), "type": ("PUT", "DELETE")}
_OPTIONS: Final = (
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.enable_http_proxy", 0),
    ("grpc.enable_retries", 0),
    ("grpc.initial_reconnect_backoff_ms", 100),
)
_REFUSALS: Final = ("INVALID_ARGUMENT", "NOT_FOUND", "FAILED_PRECONDITION", "OUT_OF_RANGE", "RESOURCE_EXHAUSTED")
"""The codes that the gateway maps to a status below 500."""


class Gateway:
    name = "gateway"

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    async def responses(self, method: str, requests: Requests) -> AsyncGenerator[Any, None]:
        body = "".join(json.dumps(encoded(request)) for request in requests)
        async with aclosing(self._connection.lines("POST", f"/v3/{method}", body)) as lines:
            async for status, line in lines:
                response = _result(status, line)
                yield response.get("result", response)


def _result(status: int, line: bytes) -> Any:
    try:
        answer = json.loads(line)
    except ValueError:
        raise Unknown(f"status {status}, no JSON: {line[:100]!r}") from None
    if status >= SERVER_ERROR:
        raise Unknown(f"server error {status}: {answer}")
    if "error" in answer:
        raise Refused(str(answer["error"]))
    return decoded(answer)


class Grpc:
    """On grpcio. A request waits for the connection, so one that gets none has certainly had no effect."""

    name = "grpc"

    def __init__(self, host: str, port: int) -> None:
        self._target = f"{host}:{port}"
        self._channel: Any = None

    async def close(self) -> None:
        channel, self._channel = self._channel, None
        if channel is not None:
            await channel.close()

    async def responses(self, method: str, requests: Requests) -> AsyncGenerator[Any, None]:
        rpc = next(row for row in METHODS if row.path.endswith(f"/{_RPCS[method]}"))
        messages = [codec.encode(rpc.request, _converted(request, _for_grpc)) for request in requests]
        call = (await self._open()).stream_stream(rpc.path)(iter(messages))
        try:
            async for data in call:
                yield _converted(codec.decode(rpc.response, data, max_values=1 << 31), _from_grpc)
        except grpc.aio.AioRpcError as error:
            if error.code().name in _REFUSALS:
                raise Refused(error.details()) from None
            await self.close()
            raise Broken(f"{error.code().name}: {error.details()}") from None
        finally:
            call.cancel()

    async def _open(self) -> Any:
        self._channel = self._channel or grpc.aio.insecure_channel(self._target, _OPTIONS)
        try:
            async with asyncio.timeout(CONNECT_SECONDS):
                await self._channel.channel_ready()
        except TimeoutError:
            await self.close()
            raise Refused(NO_CONNECTION) from None
        return self._channel


def _converted(message: Any, convert: Any, name: str = "") -> Any:
    if isinstance(message, dict):
        return {field: _converted(value, convert, field) for field, value in message.items()}
    return [_converted(one, convert, name) for one in message] if isinstance(message, list) else convert(name, message)


def _for_grpc(name: str, value: Any) -> Any:
    if name in _ENUMS:
        return _ENUMS[name].index(value)
    return value.encode() if isinstance(value, str) else value


def _from_grpc(name: str, value: Any) -> Any:
    if name in _ENUMS:
        return _ENUMS[name][value]
    return value.decode() if isinstance(value, bytes) else value
