"""The targets for gRPC: HTTP/2, the messages in a stream, and protobuf."""

import asyncio
import gzip
import logging.handlers
import random
import struct

from etcdpy.base.protocol import methods
from etcdpy.base.protocol.framing import MessageReader
from etcdpy.base.protocol.status import StatusError
from etcdpy.server.grpc import exchange
from etcdpy.server.grpc.connection import Connection, Port, Shared
from etcdpy.server.http.app import App, Route
from etcdpy.server.http.responses import Response
from etcdpy.server.v3.commands import Op
from etcdpy.server.v3.errors import RequestError
from etcdpy.server.v3.grpc import codec
from etcdpy.server.v3.grpc.kv_requests import KvReader
from etcdpy.server.v3.grpc.small_messages import layout_of
from etcdpy.server.v3.grpc.wire import Unusual
from etcdpy.server.v3.rpc.kv import is_read
from etcdpy.server.v3.rpc.kv_requests import command_of
from tests.etcdpy.server.grpc.toy_server import LIMITS, Toy
from tests.support import http2 as wire
from tests.support.random_messages import random_fields

MAX_VALUES = 2432
KV_METHODS = {
    Op.RANGE: methods.RANGE,
    Op.PUT: methods.PUT,
    Op.DELETE_RANGE: methods.DELETE_RANGE,
    Op.TXN: methods.TXN,
}


def http2(data):
    """What follows the preface. When the client has disconnected, each call has ended."""
    log, handler = logging.getLogger("etcdpy"), logging.handlers.BufferingHandler(1000)
    log.addHandler(handler)
    try:
        has_served = asyncio.run(_serve(data))
    finally:
        log.removeHandler(handler)
    assert [record for record in handler.buffer if record.levelno >= logging.ERROR] == []
    return has_served


async def _serve(data):
    toy, errors = Toy(LIMITS), []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context))
    port = Port(App({"/": Route((), _echo)}), None, exchange.Exchange, has_grpc=True)
    connection = Connection(Shared(toy.route, LIMITS, False), port, _Discarding())
    for piece in (wire.PREFACE + wire.frame(wire.SETTINGS, 0, 0), data[: len(data) // 2], data[len(data) // 2 :]):
        connection.data_received(piece)
        await asyncio.sleep(0)
    connection.connection_lost(None)
    await asyncio.sleep(0)
    assert errors == []
    assert not any(call.is_open for call in toy.held)
    return toy.served > 0


async def _echo(request):
    return Response(200, "", await request.read(1 << 62))


class _Discarding(asyncio.Transport):
    def get_write_buffer_size(self):
        return 0

    def write(self, data):
        pass

    def is_closing(self):
        return False

    def pause_reading(self):
        pass

    resume_reading = abort = pause_reading


def grpc_messages(data):
    """The body of a stream. Its messages keep to the limit, and don't depend on how it is split."""
    found = _messages([data])
    assert found == _messages([data[at : at + 3] for at in range(0, len(data), 3)])
    return bool(found) and isinstance(found[-1], bytes)


def _messages(pieces):
    reader, found = MessageReader(1000, True), []
    try:
        for piece in pieces:
            reader.add(piece)
            while reader.has_message():
                found.append(reader.take())
    except StatusError as error:
        found.append(error.code)
    assert all(len(one) <= 1000 for one in found if isinstance(one, bytes))
    return found


def protobuf(data):
    """The request of any method. If our own decoder takes it, the `protobuf` package reads the same."""
    for method in methods.METHODS:
        is_small_message(method.request, data)
        try:
            fields = codec.decode(method.request, data, MAX_VALUES)
        except RequestError:
            continue
        assert codec.decode(method.request, codec.encode(method.request, fields), 1 << 31) == fields
    return sum(is_decoded_directly(op, data) for op in KV_METHODS) > 0


def is_small_message(message, data):
    try:
        fields = layout_of(message).decode(data)
    except Unusual:
        return False
    assert fields == codec.decode(message, data, MAX_VALUES)
    return True


def is_decoded_directly(op, data):
    method, reader = KV_METHODS[op], KvReader(data, MAX_VALUES)
    try:
        command = reader.command(op)
    except (Unusual, RequestError):
        return False
    expected, serializable = command_of(method, codec.decode(method.request, data, MAX_VALUES))
    assert repr(command) == repr(_with_plain_ops(expected))
    assert not is_read(command) or reader.all_serializable == serializable
    return True


def _with_plain_ops(command):
    if command.op == Op.TXN:
        success, failure = ([*map(_with_plain_ops, branch)] for branch in (command.success, command.failure))
        command = command._replace(success=success, failure=failure)
    return command._replace(op=int(command.op))


def _http2_seeds():
    chat = wire.frame(
        wire.HEADERS,
        wire.END_HEADERS,
        3,
        wire.literal(wire.head("/chat", {":authority": "http://a", "grpc-timeout": "1S"})),
    )
    return [
        wire.request_frames(1, "/echo", b"abc") + wire.frame(wire.PING, 0, 0, bytes(8)),
        wire.frame(wire.HEADERS, wire.END_HEADERS, 1, wire.literal(wire.head("/a", {"content-type": "a/b"})))
        + wire.frame(wire.DATA, wire.END_STREAM, 1, b"abc"),
        chat + wire.frame(wire.DATA, 0, 3, wire.message(b"a") * 3) + wire.frame(wire.RST_STREAM, 0, 3, bytes(4)),
        wire.frame(wire.SETTINGS, 0, 0, struct.pack(">HI", 4, 9))
        + wire.request_frames(5, "/large", b"3")
        + wire.frame(wire.WINDOW_UPDATE, 0, 5, b"\0\1\0\0")
        + wire.frame(wire.GOAWAY, 0, 0, bytes(8)),
    ]


def _protobuf_seeds():
    dice, requests = random.Random(0), [method.request for method in (*methods.METHODS, *[methods.TXN] * 20)]
    return [codec.encode(request, random_fields(request, dice)) for request in requests]


TARGETS = {"http2": http2, "grpc_messages": grpc_messages, "protobuf": protobuf}
SEEDS = {
    "http2": _http2_seeds,
    "grpc_messages": lambda: [wire.message(b"") + wire.message(b"abc"), wire.message(gzip.compress(bytes(999)), 1)],
    "protobuf": _protobuf_seeds,
}
