"""With TLS, the port's protocol decides how a connection ends, as it does without."""

import asyncio
import socket

import pytest
import uvloop

from etcdpy.server.process import tls_layer
from etcdpy.server.process.record import REFUSALS
from tests.support.tls_ports import VERSIONS, Server
from tests.support.waiting import until

FITS_THE_KERNEL, FILLS_THE_KERNEL = 300_000, 8_000_000


class Recorder(asyncio.Protocol):
    def __init__(self):
        self.events, self.transport = [], None

    def connection_made(self, transport):
        self.transport = transport

    def data_received(self, data):
        self.events.append(data)
        if data == b"pause":
            self.transport.pause_reading()

    def eof_received(self):
        self.events.append("eof")
        return True

    def connection_lost(self, exc):
        self.events.append("lost")
        self.transport = None


@pytest.fixture(params=[uvloop.run, asyncio.run], ids=["uvloop", "asyncio"])
def server(request, tmp_path, monkeypatch, caplog):
    yield Server(tmp_path, request.param, monkeypatch)
    assert not caplog.get_records("call")


def run(server, scenario):
    """The scenario gets both ends of a connection, which must end while the client's socket is still open."""

    async def connected():
        await scenario(server.connect(), port)
        await until(lambda: "lost" in port.events, "the end of the connection")

    port = Recorder()
    server.run(connected, lambda: port)


async def ask(client, port):
    await client.send(await client.last_message(b"request"))
    await until(lambda: port.events, "the request")


@VERSIONS
@pytest.mark.parametrize("signs", ["close_notify", "FIN", "close_notify and FIN"])
def test_a_half_closed_client_gets_its_response(server, version, signs):
    async def scenario(client, port):
        request = await client.last_message(b"request")
        await client.send(request + (client.close_notify() if "close_notify" in signs else b""))
        if "FIN" in signs:
            client.socket.shutdown(socket.SHUT_WR)
        await until(lambda: len(port.events) > 1)
        port.transport.write(b"response")
        port.transport.close()
        assert await client.read_to_close_notify() == b"response"
        await client.end()
        assert port.events == [b"request", "eof", "lost"]

    server.context.maximum_version = version
    run(server, scenario)


def test_the_end_of_the_input_waits_for_a_protocol_that_has_paused(server):
    async def scenario(client, port):
        await client.send(await client.last_message(b"pause") + client.close_notify())
        await until(lambda: port.events)
        await asyncio.sleep(0)
        assert port.events == [b"pause"]
        port.transport.resume_reading()
        await until(lambda: port.events == [b"pause", "eof"])
        port.transport.close()

    run(server, scenario)


@pytest.mark.parametrize("size", [1, FITS_THE_KERNEL, FILLS_THE_KERNEL])
def test_a_client_may_pause_for_longer_than_the_close_waits(server, size, monkeypatch):
    async def scenario(client, port):
        await ask(client, port)
        port.transport.write(bytes(size))
        port.transport.close()
        await until(lambda: port.transport is None or port.transport._raw.is_closing(), "the end of the wait")
        assert len(await client.read_to_close_notify()) == size

    monkeypatch.setattr(tls_layer, "SHUTDOWN_SECONDS", 0.002)
    run(server, scenario)


def test_a_late_close_notify_causes_no_reset(server):
    async def scenario(client, port):
        await ask(client, port)
        port.transport.write(bytes(FITS_THE_KERNEL))
        port.transport.close()
        await asyncio.sleep(0)
        await client.send(client.close_notify())
        assert len(await client.read_to_close_notify()) == FITS_THE_KERNEL

    run(server, scenario)


@VERSIONS
def test_the_protocol_can_read_after_it_has_ended_its_output(server, version):
    async def scenario(client, port):
        await ask(client, port)
        port.transport.write_eof()
        assert await client.read_to_close_notify() == b""
        await client.send(await client.last_message(b"more") + client.close_notify())
        await until(lambda: port.events == [b"request", b"more", "eof"])
        port.transport.close()

    server.context.maximum_version = version
    run(server, scenario)


def test_an_aborted_response_does_not_look_complete(server):
    async def scenario(client, port):
        await ask(client, port)
        port.transport.abort()
        port.transport.close()
        with pytest.raises(ConnectionResetError):
            await client.read_to_close_notify()

    run(server, scenario)


def test_a_damaged_record_ends_the_connection(server):
    async def scenario(client, port):
        await ask(client, port)
        refusals = REFUSALS["protocol"]
        await client.send((await client.last_message(b"more"))[:-8] + bytes(8))
        await client.end()
        assert (port.events, REFUSALS["protocol"]) == ([b"request", "lost"], refusals + 1)

    run(server, scenario)


@pytest.mark.parametrize("method", ["data_received", "eof_received"])
def test_an_exception_of_the_protocol_ends_the_connection(server, method):
    async def scenario(client, port):
        asyncio.get_running_loop().set_exception_handler(lambda _, found: errors.append(type(found["exception"])))
        await ask(client, port)
        setattr(port, method, lambda *_: 1 / 0)
        await client.send(await client.last_message(b"more") + client.close_notify())

    errors = []
    run(server, scenario)
    assert errors == [ZeroDivisionError]


def test_the_protocol_may_use_a_connection_that_the_client_has_reset(server):
    async def scenario(client, port):
        await ask(client, port)
        client.reset()
        for _ in range(3):
            port.transport.write(bytes(FITS_THE_KERNEL))
        for method in ("pause_reading", "resume_reading", "write_eof", "close", "abort"):
            getattr(port.transport, method)()

    run(server, scenario)


@pytest.mark.parametrize("unsent", [0, FILLS_THE_KERNEL])
def test_the_replies_of_openssl_do_not_pile_up(server, unsent):
    async def scenario(client, port):
        await ask(client, port)
        port.transport.write(bytes(unsent))
        port.transport._encrypt(b"stands for an alert")  # Python's client can't ask for a renegotiation
        port.transport.data_received(b"")
        assert port.transport.is_closing() == bool(unsent)
        port.transport.abort()

    run(server, scenario)


def test_a_large_read_does_not_enlarge_the_buffer_of_openssl(server):
    async def scenario(client, port):
        await ask(client, port)
        layer, decrypt, sizes = port.transport, port.transport._decrypt, []
        layer._decrypt = lambda size: sizes.append(layer._incoming.pending) or decrypt(size)
        layer.data_received(await client.last_message(bytes(200_000)) + client.close_notify())
        layer._decrypt = decrypt
        await until(lambda: port.events == [b"request", bytes(200_000), "eof"])
        layer.close()
        assert max(sizes) <= tls_layer.RECORD_BYTES

    run(server, scenario)


@pytest.mark.parametrize("protocol_pauses", [False, True])
def test_other_clients_get_a_turn_after_a_read_of_tiny_records(server, protocol_pauses):
    async def scenario(client, port):
        await ask(client, port)
        layer = port.transport
        layer.data_received(b"".join([await client.last_message(b"x") for _ in range(2000)]))
        assert not layer._raw.is_reading()
        if protocol_pauses:
            layer.pause_reading()
        await asyncio.sleep(0)
        assert layer._raw.is_reading() != protocol_pauses
        layer.abort()

    run(server, scenario)
