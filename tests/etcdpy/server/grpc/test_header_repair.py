"""Headers that Go's server takes, and the library for HTTP/2 would refuse."""

import asyncio
import random
from unittest.mock import Mock

import ngh2
import pytest

from etcdpy.server.grpc import hpack
from etcdpy.server.grpc.connection import Connection, Port, Shared
from etcdpy.server.http.app import App
from tests.etcdpy.server.grpc.toy_server import LIMITS, with_toy
from tests.support.http2 import CONTINUATION, DATA, END_HEADERS, HEADERS, PREFACE, SETTINGS, frame, head, literal

BEGINNING = PREFACE + frame(SETTINGS, 0, 0)


@pytest.mark.parametrize(
    "authority", ["http://127.0.0.1:2379", "#initially=[%s]" % ("http://127.0.0.1:2379;" * 9), "/^"]
)
@with_toy()
async def test_the_invalid_authority_of_old_go_clients_is_accepted(toy, caplog, authority):
    caplog.set_level("INFO")
    client = await toy.connect()
    for number in range(40):  # the other header pushes it out of the table, again and again
        response = await client.call("/echo", bytes(1000 * number), {":authority": authority, "a": f"{number:0500}"})
        assert response.messages == [bytes(1000 * number)]
    (record,) = caplog.records
    assert ":authority" in record.message
    assert record.fields == {"remote": "127.0.0.1", "reason": authority[:200]}


@pytest.mark.parametrize("headers", [{":authority": ""}, {"a": " b"}, {"a": "b "}, {"a": " "}, {"a": "\tb\t"}])
@with_toy()
async def test_a_call_with_blanks_around_its_metadata_or_an_empty_authority_is_served(toy, headers):
    client = await toy.connect()
    for given in (None, headers, headers, None):
        assert (await client.call("/echo", b"ok", given)).messages == [b"ok"]


class Requests:
    """What a connection makes of these bytes, if they come in pieces of this size."""

    def __init__(self, data, size=8192):
        self.found, self.body = [], b""
        asyncio.run(self._receive(data, size))

    async def _receive(self, data, size):
        transport = Mock(asyncio.Transport, is_closing=bool, get_extra_info=lambda name: None)
        connection = Connection(Shared(None, LIMITS, False), Port(App({}), None, id, has_grpc=False), transport)
        for at in range(0, len(data), size):
            connection.data_received(data[at : at + size])
        while connection._input.is_queued:  # noqa: ASYNC110
            await asyncio.sleep(0)
        streams = connection._plain.values()
        self.found = [list(stream.headers) for stream in streams]
        self.body = b"".join(stream.take_body() for stream in streams)
        connection.connection_lost(None)


@pytest.mark.parametrize("seed", range(6))
def test_the_server_sees_the_headers_that_the_client_has_sent_however_the_bytes_arrive(seed):
    dice, client, sent = random.Random(seed), ngh2.Connection(ngh2.Role.CLIENT), []
    client.initiate_connection()
    letters = " \t" * 20 + "aem0" * 40 + bytes([*range(0x21, 0x7F), *range(0x80, 0xFE)]).decode("latin-1")
    for _ in range(60):
        more = {dice.choice("abc"): "".join(dice.choices(letters, k=dice.choice([0, 1, 2, 5, 200]))) for _ in range(3)}
        sent.append(head("/echo", {":authority": dice.choice(["", "a"]), **more}))
        client.send_data(client.send_request(sent[-1]), b" a ")
    requests = Requests(client.data_to_send(), [3, 7, 8192][seed % 3])
    assert (requests.found, requests.body) == (sent, b" a " * 60)


@pytest.mark.parametrize("size", [8193, 16_393, 20_000, 70_000, 1 << 20])
def test_headers_between_large_data_frames_are_repaired_and_the_data_is_not(size):
    dice, frames, sent, bodies = random.Random(size), [BEGINNING], [], []
    for stream in range(1, 21, 2):
        sent.append(head("/echo", {"a": " b "}))
        block = frame(HEADERS, END_HEADERS, stream, literal(sent[-1]))
        pieces = [(block * 999)[:length] for length in dice.choices([5, 1015, 9000, 16_384], k=3)]
        frames += [block, *[frame(DATA, 0, stream, piece) for piece in pieces]]
        bodies += pieces
    requests = Requests(b"".join(frames), size)
    assert (requests.found, requests.body) == (sent, b"".join(bodies))


def test_each_byte_has_its_huffman_code():
    value = b"a" * 3000 + bytes(range(256))  # the letters make the code shorter than the bytes
    client = ngh2.Connection(ngh2.Role.CLIENT)
    client.initiate_connection()
    client.data_to_send()
    client.send_request([(b":method", b"GET"), (b":scheme", b"http"), (b":path", b"/"), (b":authority", value)])
    data = client.data_to_send()
    assert len(data) < len(value)
    assert hpack.string(data, 13, len(data)) == value


def test_an_empty_authority_stays_in_a_table_that_is_exactly_full():
    """gRPC's C library puts it into the table. The client also sets the table's size."""
    first = b"\x83\x86\x84\x41\x00\x40\x01a" + hpack.encode_string(b"b" * (4096 - 42 - 33))
    again = b"\x83\x86\x84\xbf\xbe"
    blocks = [first, again, hpack.encode_integer(4096, 0x1F, 0x20) + again]
    frames = [frame(HEADERS, END_HEADERS, 2 * number + 1, block) for number, block in enumerate(blocks)]
    assert [dict(one)[b":authority"] for one in Requests(BEGINNING + b"".join(frames)).found] == [b""] * 3


def test_a_request_needs_no_authority():
    block = literal([field for field in head("/echo") if field[0] != b":authority"])
    frames = frame(HEADERS, END_HEADERS, 1, block) + frame(HEADERS, END_HEADERS | 1, 1, literal([(b"a", b"b ")]))
    assert len(Requests(BEGINNING + frames + frame(HEADERS, END_HEADERS, 3, block)).found) == 2


def test_a_block_may_have_padding_a_priority_and_several_frames():
    value = b" " + b"a" * 20_000 + b" "
    block = literal(head("/echo")) + b"\0\1a" + hpack.encode_string(value)
    frames = frame(HEADERS, 0x28, 1, b"\2" + bytes(5) + block[:9000] + bytes(2))
    frames += frame(CONTINUATION, END_HEADERS, 1, block[9000:]) + frame(DATA, 1, 1, b"body")
    requests = Requests(BEGINNING + frames)
    assert (requests.found, requests.body) == ([[*head("/echo"), (b"a", value)]], b"body")
