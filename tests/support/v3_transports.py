"""The ways to the v3 API. All take and return the gateway's JSON, so one test runs on each of them."""

from __future__ import annotations

import asyncio
import contextlib
import json

import aiohttp

from etcdpy.base.golang.json_values import loads
from etcdpy.base.protocol.methods import METHODS
from etcdpy.server.v3.errors import ErrorKind
from etcdpy.server.v3.gateway import responses
from etcdpy.server.v3.gateway.json_codec import codec_of
from etcdpy.server.v3.store.record import Record
from tests.support.grpc_client import GrpcClient, GrpcError
from tests.support.http_fakes import Answer, Watching, request_bytes

SECONDS = 10
ROUTES = {route: method for method in METHODS for route in method.routes}


class Http:
    """The requests of a stream are its body, so they can't be sent later."""

    def __init__(self, api):
        self._api = api

    async def ask(self, path, message, metadata):
        return await self._api.ask("POST", f"/v3/{path}", json.dumps(message), headers=self._lines(metadata))

    @contextlib.asynccontextmanager
    async def stream(self, path, messages, metadata):
        body = "".join(map(json.dumps, messages))
        async with self._api.connected() as (reader, writer):
            writer.write(request_bytes("POST", f"/v3/{path}", body, headers=self._lines(metadata), closes=False))
            await Watching(reader, writer).head()
            yield _Chunks(reader)

    def _lines(self, metadata):
        return "".join(f"{name}: {value}\r\n" for name, value in _headers(metadata).items())


class _Chunks:
    def __init__(self, reader):
        self._reader = reader

    async def receive(self):
        """The next message: `result` or `error`. None at the end."""
        async with asyncio.timeout(SECONDS):
            first = await self._reader.readexactly(1)
            if first == b"{":  # an error before the first message is a whole body
                return json.loads(first + await self._reader.readuntil(b"}}"))
            size = int(first + await self._reader.readline(), 16)
            return json.loads(await self._reader.readexactly(size + 2)) if size else None


class WebSockets:
    def __init__(self, api):
        self._url = f"http://127.0.0.1:{api.port}/v3"

    async def ask(self, path, message, metadata):
        async with self.stream(path, [message], metadata) as stream:
            return _answer(await stream.receive())

    @contextlib.asynccontextmanager
    async def stream(self, path, messages, metadata):
        url, headers = f"{self._url}/{path}", _headers(metadata)
        async with aiohttp.ClientSession() as session, session.ws_connect(url, headers=headers, max_msg_size=0) as ws:
            stream = _Frames(ws)
            for message in messages:
                await stream.send(message)
            yield stream


class _Frames:
    def __init__(self, socket):
        self.send = socket.send_json
        self._socket = socket

    async def receive(self):
        message = await self._socket.receive(SECONDS)
        return json.loads(message.data) if message.type == aiohttp.WSMsgType.TEXT else None


class Grpc:
    """The gateway's codec converts the JSON, and grpcio sends the messages."""

    def __init__(self, api):
        self._address = f"127.0.0.1:{api.port}"

    async def ask(self, path, message, metadata):
        async with self.stream(path, [message], metadata) as stream:
            found = await stream.receive()
            return _answer(found if ROUTES[path].streams_responses else found.get("result", found))

    @contextlib.asynccontextmanager
    async def stream(self, path, messages, metadata):
        method = ROUTES[path]
        with GrpcClient(self._address) as client:
            pairs = [(name, value.strip()) for name, value in metadata.items()]
            stream = _Call(
                method, client.stream(method.path, *(_fields(method, one) for one in messages), metadata=pairs)
            )
            yield stream


class _Call:
    def __init__(self, method, stream):
        self._method = method
        self._stream = stream

    async def send(self, message):
        self._stream.send(_fields(self._method, message))

    async def receive(self):
        try:
            fields = await asyncio.to_thread(self._stream.receive, SECONDS)
        except GrpcError as error:
            as_gateway = responses.stream_error if self._method.streams_responses else responses.error
            return json.loads(as_gateway(ErrorKind(error.code, error.text)).body)
        if fields is None:
            return None
        return {"result": json.loads(codec_of(self._method.response).encode(_with_records(fields)))}


def _fields(method, message):
    return codec_of(method.request).decode(loads(json.dumps(message).encode()))


def _with_records(value):
    if isinstance(value, list):
        return [_with_records(one) for one in value]
    if not isinstance(value, dict):
        return value
    if "mod_revision" in value:
        numbers = (value.get(name, 0) for name in ("create_revision", "mod_revision", "version", "lease"))
        return Record(value["key"], value.get("value", b""), *numbers)
    return {name: _with_records(one) for name, one in value.items()}


def _headers(metadata):
    return {"Authorization" if name == "token" else f"Grpc-Metadata-{name}": value for name, value in metadata.items()}


def _answer(message):
    """With the status that the gateway would give it."""
    error = message.get("error")
    code = error["grpc_code"] if isinstance(error, dict) else message.get("code")
    status = responses.error(ErrorKind(code, "")).status if error else 200
    return Answer(status, [], json.dumps(message).encode())
