"""A gRPC server with a few methods that know no etcd, on a free port of this machine."""

import asyncio
import functools
import inspect
import itertools

import uvloop

from etcdpy.base.protocol.framing import prefix
from etcdpy.base.protocol.status import UNIMPLEMENTED, StatusError
from etcdpy.server.grpc import health
from etcdpy.server.grpc.call import ManyRequests
from etcdpy.server.grpc.connection import Limits
from etcdpy.server.grpc.server import Server
from etcdpy.server.http.app import App
from etcdpy.server.http.stopping import close_all
from etcdpy.server.member.client_stop import ClientStop
from etcdpy.server.member.stop_deadline import StopDeadline
from tests.support.http2 import Client, RawClient

LIMITS = Limits(2 << 20, max_streams=10_000, min_ping_seconds=5, keepalive_interval=7200, keepalive_timeout=20)
PIECE = b"x" * 50_000


class Http1(asyncio.Protocol):
    def connection_made(self, transport):
        self.transport = transport

    def data_received(self, data):
        self.transport.write(b"HTTP/1.1 got " + data)


class Toy:
    """/echo responds at once, /hold when the test says so, /large with so many pieces, /chat to each request."""

    def __init__(self, limits):
        self.server = Server(self.route, limits, False)
        self.held = []
        self.cancelled = []
        self.served = 0
        self.pieces_made = 0
        self.clients = []

    def route(self, head):
        methods = {"/echo": self.echo, "/hold": self.hold, "/large": self.large, "/bug": lambda *_: 1 / 0}
        methods |= {"/chat": ManyRequests(lambda call: Chat(self, call)), **health.METHODS}
        if head.path not in methods:
            raise StatusError(UNIMPLEMENTED, f"no {head.path} 100% ü\n")
        return methods[head.path]

    def echo(self, call, data):
        self.served += 1
        call.send(data)
        call.finish()

    def hold(self, call, data):
        self.held.append(call)
        call.on_cancel = lambda: self.cancelled.append(call.id)

    def large(self, call, data):
        count = int(data) if data.isdigit() else 0

        def pieces():
            for _ in range(count):
                self.pieces_made += 1
                yield PIECE

        call.send_pieces(itertools.chain([prefix(count * len(PIECE))], pieces()), 0)
        call.finish()

    async def stop(self):
        await ClientStop(self.server.connections).drain(StopDeadline())
        await close_all(self.server.connections, 0.5)

    async def connect(self, settings=None):
        self.clients.append(await Client.connect(self.port, settings))
        return self.clients[-1]

    async def connect_raw(self):
        self.clients.append(await RawClient.connect(self.port))
        return self.clients[-1]

    async def still_serves(self):
        return (await (await self.connect()).call("/echo", b"ok")).messages == [b"ok"]


class Chat:
    def __init__(self, toy, call):
        self.toy, self.call = toy, call
        toy.hold(call, b"")

    def receive(self, data):
        self.toy.served += 1
        self.call.send(data)

    def end_of_requests(self):
        self.call.finish()


def with_toy(**limits):
    """Runs a test that is a coroutine function, and whose first argument is `toy`."""

    def decorate(test):
        async def run(arguments):
            toy, loop, errors = Toy(LIMITS._replace(**limits)), asyncio.get_running_loop(), []
            loop.set_exception_handler(lambda _, context: errors.append(context))
            listening = await loop.create_server(toy.server.beside(Http1, App({})), "127.0.0.1", 0)
            toy.port = listening.sockets[0].getsockname()[1]
            try:
                await test(toy, **arguments)
            finally:
                listening.close()
                for client in toy.clients:
                    client.transport.abort()
                await toy.stop()
            assert errors == []

        def wrapper(**arguments):
            uvloop.run(run(arguments))

        wrapper.__signature__ = inspect.signature(functools.partial(test, None))  # pytest reads the fixtures from it
        return wrapper

    return decorate
