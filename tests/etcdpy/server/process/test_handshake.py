"""TLS handshakes run in a thread, and a connection may end at any moment of one."""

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
from etcdpy.server.process import handshake, handshake_thread
from etcdpy.server.process.acceptor import Acceptor
from etcdpy.server.process.descriptors import limit_for_clients
from etcdpy.server.process.handshake_queue import AT_ONCE, HandshakeQueue
from etcdpy.server.process.record import DELAYS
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

    def run(self, scenario):
        async def all_of_it():
            self.acceptor, census = Acceptor(), Census()
            for port in self.ports:
                await self.acceptor.listen(Url("https", "127.0.0.1", port), Echo, self.tls, limit_for_clients())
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


@pytest.fixture(params=[uvloop.run, asyncio.run], ids=["uvloop", "asyncio"])
def server(request, tmp_path, monkeypatch, caplog):
    yield Server(tmp_path, request.param, monkeypatch)
    assert {record.name for record in caplog.get_records("call")} <= {"cluster.tls.refusals"}


def reasons(caplog):
    return [record.fields["reason"] for record in caplog.records]


@VERSIONS
def test_an_established_client_is_served_while_a_handshake_is_computed(server, version):
    async def scenario():
        established = server.connect()
        assert await established.is_served()
        server.steps.clear()
        server.may_step.clear()
        new = await server.greet()
        await until(lambda: server.steps)
        assert await established.is_served()
        server.may_step.set()
        assert await new.is_served()
        assert threading.current_thread() not in server.steps

    server.context.maximum_version = version
    server.run(scenario)


def test_clients_that_stall_in_their_handshakes_keep_nobody_waiting(server, monkeypatch):
    async def scenario():
        await server.greet(AT_ONCE + 1)
        for _ in range(AT_ONCE + 1):
            client = server.connect()
            await client.send(client.hello()[:50])
        await until(lambda: len(server.steps) == 2 * AT_ONCE + 2)
        assert await server.connect().is_served()

    monkeypatch.setattr(handshake, "HANDSHAKE_SECONDS", 1000)
    server.run(scenario)


def test_a_flood_on_one_port_takes_no_turn_of_another(server):
    async def scenario():
        server.may_step.clear()
        delays = DELAYS["cpu"]
        await server.greet(AT_ONCE + 5)
        await until(lambda: DELAYS["cpu"] == delays + 5)
        peer = await server.greet(port=1)
        await until(lambda: server.acceptor._thread._steps.qsize() == AT_ONCE and server.steps)
        assert DELAYS["cpu"] == delays + 5
        server.may_step.set()
        assert await peer.is_served()

    server.run(scenario)


def test_a_client_that_has_given_up_gets_no_handshake(server):
    """Otherwise clients that retry keep the member busy with connections that they have closed."""

    async def scenario():
        client, other_end = socket.socketpair()
        with other_end:
            other_end.sendall(b"\x16")
        with pytest.raises(ConnectionResetError):
            await handshake.Handshake(client, server.tls, HandshakeQueue(), server.acceptor._thread).run(Echo)
        assert (server.steps, client.fileno()) == ([], -1)

    server.run(scenario)


def test_a_handshake_that_is_cancelled_in_any_iteration_of_the_loop_leaves_nothing(server):
    async def cancel_after(iterations):
        client, other_end = socket.socketpair()
        with other_end:
            other_end.sendall(b"\x16")
            one = handshake.Handshake(client, server.tls, HandshakeQueue(), server.acceptor._thread)
            task = asyncio.create_task(one.run(Echo))
            for _ in range(iterations):
                await asyncio.sleep(0)
            task.cancel()
            await asyncio.wait([task])
            return task.cancelled()

    async def scenario():
        assert all([await cancel_after(iterations) for iterations in range(1, 10)])

    server.run(scenario)


def test_a_handshake_may_come_in_pieces(server):
    async def scenario():
        client = server.connect()
        for message in (client.hello, client.last_message):
            data = message() if message == client.hello else await message()
            for piece in (data[:1], data[1:40], data[40:]):
                steps = len(server.steps)
                await client.send(piece)
                await until(lambda: len(server.steps) > steps)  # noqa: B023
        assert await client.is_served()

    server.run(scenario)


@pytest.mark.parametrize("size", [5, 3 * handshake.READ_BYTES])
def test_a_request_that_comes_with_the_handshake_is_served(server, size):
    async def scenario():
        client, request = server.connect(), bytes(number % 251 for number in range(size))
        await client.send(await client.last_message(request))
        assert await client.read(size) == request

    server.run(scenario)


def test_the_request_of_a_client_that_is_not_allowed_reaches_no_protocol(server, caplog, monkeypatch):
    async def scenario():
        client = server.connect(server.authority.client(server.authority.issue("stranger")))
        await client.send(await client.last_message(b"hello"))
        await client.end()

    monkeypatch.setattr(Echo, "__init__", lambda _: made.append(True))
    made = []
    server.run(scenario)
    assert (made, reasons(caplog)) == ([], ["common name not allowed: 'stranger'"])


@VERSIONS
def test_a_refused_client_gets_its_alert(server, version, caplog):
    async def scenario():
        with pytest.raises(ssl.SSLError, match="ALERT"):
            await server.connect(context).is_served()

    context = server.authority.client()
    context.maximum_version = version
    server.run(scenario)
    assert reasons(caplog) == ["peer did not return a certificate"]


@pytest.mark.parametrize("is_last_step", [False, True])
def test_a_client_may_vanish_during_a_step(server, is_last_step):
    async def scenario():
        client = server.connect()
        message = await client.last_message(b"hello") if is_last_step else client.hello()
        server.steps.clear()
        server.may_step.clear()
        await client.send(message)
        await until(lambda: server.steps)
        client.reset()
        server.may_step.set()
        assert await server.connect().is_served()

    server.run(scenario)


def test_after_a_timeout_during_a_step_the_buffers_stay_with_the_thread(server, caplog, monkeypatch):
    async def scenario():
        server.may_step.clear()
        client = await server.greet()
        await client.end()
        assert reasons(caplog) == [] or not server.steps
        server.may_step.set()
        await until(lambda: reasons(caplog) == ["no complete handshake within 0.1 s"])

    monkeypatch.setattr(handshake, "HANDSHAKE_SECONDS", 0.1)
    server.run(scenario)


def test_closing_the_ports_ends_the_thread_and_the_handshakes_in_every_state(server):
    async def scenario():
        await (await server.greet()).receive()
        server.may_step.clear()
        delays = DELAYS["cpu"]
        await server.greet(AT_ONCE + 3)
        await until(lambda: DELAYS["cpu"] == delays + 3)
        server.may_step.set()
        server.close()
        assert not server.steps[0].is_alive()
        for client in server.clients:
            await client.end()

    server.run(scenario)


def test_the_event_loop_does_the_handshakes_if_the_system_allows_no_thread(server, monkeypatch):
    async def scenario():
        assert await server.connect().is_served()
        assert set(server.steps) == {threading.current_thread()}

    def start(thread, start=threading.Thread.start):
        if thread.name == "handshakes":
            raise RuntimeError("can't start new thread")
        start(thread)

    monkeypatch.setattr(threading.Thread, "start", start)
    server.run(scenario)
