"""TLS ports of an `Acceptor`, and a client that sends each byte when the test says so."""

import asyncio
import contextlib
import gc
import socket
import ssl
import struct
import threading

import pytest
import uvloop

from cluster.tls.contexts import Tls
from etcdpy.base.golang.url import Url
from etcdpy.server.process import handshake_thread
from etcdpy.server.process.acceptor import Acceptor
from etcdpy.server.process.descriptors import limit_for_clients
from tests.support.certificates import Authority
from tests.support.leftovers import Census, no_collector
from tests.support.ports import free_port
from tests.support.waiting import DEADLINE_SECONDS, until

VERSIONS = pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3], ids=["1.2", "1.3"])


class Echo(asyncio.Protocol):
    def connection_made(self, transport):
        self.transport = transport

    def data_received(self, data):
        self.transport.write(data)

    def connection_lost(self, exc):
        del self.transport


class Client:
    """Sends the messages of its handshake when the test says so."""

    def __init__(self, port, context):
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.socket.setblocking(False)
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname="127.0.0.1")

    def hello(self):
        with contextlib.suppress(ssl.SSLWantReadError):
            self.tls.do_handshake()
        return self._outgoing.read()

    async def send(self, data):
        await asyncio.get_running_loop().sock_sendall(self.socket, data)

    async def receive(self):
        return await asyncio.get_running_loop().sock_recv(self.socket, 1 << 16)

    async def _retry(self, action):
        while True:
            try:
                return action()
            except ssl.SSLWantReadError:
                if self._outgoing.pending:
                    await self.send(self._outgoing.read())
                if not (data := await self.receive()):
                    raise ConnectionResetError from None
                self._incoming.write(data)

    async def last_message(self, request=b""):
        """With TLS 1.3, that of the handshake is still unsent, and the request follows it."""
        await self._retry(self.tls.do_handshake)
        if request:
            self.tls.write(request)
        return self._outgoing.read()

    async def read(self, size):
        data = b""
        while len(data) < size:
            data += await self._retry(lambda: self.tls.read(size))
        return data

    async def is_served(self):
        await self.send(await self.last_message(b"hello"))
        return await self.read(5) == b"hello"

    def close_notify(self):
        with contextlib.suppress(ssl.SSLWantReadError):
            self.tls.unwrap()
        return self._outgoing.read()

    async def read_to_close_notify(self):
        """Raises ConnectionResetError if the connection ends without one."""
        data = bytearray()
        with contextlib.suppress(ssl.SSLZeroReturnError):
            while record := await self._retry(lambda: self.tls.read(1 << 14)):
                data += record
        return data

    async def end(self):
        with contextlib.suppress(ConnectionError):
            while await self.receive():
                pass

    def reset(self):
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.socket.close()


class Server:
    """Two ports with mutual TLS. Each step of a handshake waits for `may_step`."""

    def __init__(self, folder, runner, monkeypatch):
        self.authority, self._runner, self._is_closed = Authority(folder), runner, False
        config = self.authority.tls_config(self.authority.issue("server"))
        self.tls = Tls(config._replace(verify_clients=True, allowed_cn="client"))
        self.context = self.authority.client(self.authority.issue("client"))
        self.ports, self.clients = [free_port(), free_port()], []
        self.steps, self.may_step, step = [], threading.Event(), handshake_thread._step
        self.may_step.set()

        def held_step(connection):
            self.steps.append(threading.current_thread())
            self.may_step.wait(DEADLINE_SECONDS)
            return step(connection)

        monkeypatch.setattr(handshake_thread, "_step", held_step)

    def connect(self, context=None, port=0):
        self.clients.append(Client(self.ports[port], context or self.context))
        return self.clients[-1]

    async def greet(self, count=1, port=0):
        for _ in range(count):
            client = self.connect(port=port)
            await client.send(client.hello())
        return client

    def run(self, scenario, protocol=Echo):
        async def all_of_it():
            self.acceptor, census = Acceptor(), Census()
            for port in self.ports:
                await self.acceptor.listen(Url("https", "127.0.0.1", port), protocol, self.tls, limit_for_clients())
            await self.acceptor.start()
            try:
                async with asyncio.timeout(DEADLINE_SECONDS):
                    await scenario()
            finally:
                self.may_step.set()
                while self.clients:
                    self.clients.pop().socket.close()
                try:
                    await self._assert_nothing_is_left(census)
                finally:
                    self.close()

        with no_collector():
            gc.freeze()  # or each census would walk through the objects of all earlier tests
            self._runner(all_of_it())

    async def _assert_nothing_is_left(self, census):
        await until(lambda: len(asyncio.all_tasks()) == 1, "the end of all handshakes")
        await until(lambda: not any(port._queue._running for port in self.acceptor._ports.values()), "free turns")
        if self._runner is uvloop.run:
            await census.assert_nothing_is_left()
        else:  # asyncio's own transports are cycles
            transports = asyncio.get_running_loop()._transports
            await until(lambda: all(one.get_extra_info("socket").fileno() < 0 for one in transports.values()))

    def close(self):
        if not self._is_closed:
            self._is_closed = True
            self.acceptor.close()
