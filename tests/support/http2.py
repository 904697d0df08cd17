"""An HTTP/2 client that shows every frame, for the tests of the gRPC transport. It runs in the test's event loop."""

from __future__ import annotations

import asyncio
import contextlib
import struct
from collections import defaultdict
from urllib.parse import unquote

import ngh2

from tests.support.waiting import until

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, PRIORITY, RST_STREAM, SETTINGS, _, PING, GOAWAY, WINDOW_UPDATE, CONTINUATION = range(10)
END_STREAM, END_HEADERS = 1, 4


def message(data, flag=0):
    return struct.pack(">BI", flag, len(data)) + data


def head(path, more=None):
    given = {":method": "POST", ":scheme": "http", ":path": path, ":authority": "localhost"}
    given |= {"content-type": "application/grpc", "te": "trailers", **(more or {})}
    return [(name.encode(), value.encode("latin-1")) for name, value in given.items()]


def frame(kind, flags, stream, payload=b""):
    return struct.pack(">IBI", len(payload) << 8 | kind, flags, stream) + payload


def literal(headers):
    """A header block without compression. Names and values must be shorter than 127 bytes."""
    return b"".join(b"\0%c%b%c%b" % (len(name), name, len(value), value) for name, value in headers)


def request_frames(stream, path, data):
    return frame(HEADERS, END_HEADERS, stream, literal(head(path))) + frame(DATA, END_STREAM, stream, message(data))


class Response:
    def __init__(self):
        self.headers = {}
        self.body = bytearray()
        self.reset = None
        self.is_closed = False

    @property
    def status(self):
        """The code and the text, or None."""
        code = self.headers.get(b"grpc-status")
        return code and (int(code), unquote(self.headers.get(b"grpc-message", b"").decode()))

    @property
    def messages(self):
        """The complete ones."""
        found, at = [], 0
        while (end := at + 5 + int.from_bytes(self.body[at + 1 : at + 5])) <= len(self.body):
            found.append(bytes(self.body[at + 5 : end]))
            at = end
        return found


class RawClient(asyncio.Protocol):
    """Sends any bytes, and collects the frames that come back as (kind, flags, stream, payload)."""

    def __init__(self):
        self.frames = []
        self.is_closed = False
        self._received = bytearray()

    @classmethod
    async def connect(cls, port, *arguments, **options):
        loop = asyncio.get_running_loop()
        return (await loop.create_connection(lambda: cls(*arguments), "127.0.0.1", port, **options))[1]

    def connection_made(self, transport):
        self.transport = transport

    def connection_lost(self, exc):
        self.is_closed = True

    def data_received(self, data):
        received = self._received
        received += data
        while len(received) >= 9 and len(received) >= (end := 9 + int.from_bytes(received[:3])):
            self.frames.append((received[3], received[4], int.from_bytes(received[5:9]), bytes(received[9:end])))
            del received[:end]

    def begin(self, data=b""):
        self.transport.write(PREFACE + frame(SETTINGS, 0, 0) + data)

    def payloads(self, kind):
        return [payload for found, _, _, payload in self.frames if found == kind]

    @property
    def goaways(self):
        """The last stream, the error code and the text of each."""
        return [(*struct.unpack(">II", payload[:8]), payload[8:].decode()) for payload in self.payloads(GOAWAY)]


class Client(RawClient):
    """Keeps to the protocol. It opens the windows only for streams that are not in `unread`."""

    def __init__(self, settings=None):
        super().__init__()
        self.responses = defaultdict(Response)
        self.unread = set()
        self.engine = ngh2.Connection(ngh2.Role.CLIENT, ngh2.Configuration(auto_window_update=False))
        self.engine.initiate_connection(settings)
        self.engine.set_local_window_size(1 << 30)

    def connection_made(self, transport):
        super().connection_made(transport)
        self.flush()

    def flush(self):
        if not self.transport.is_closing():
            self.transport.write(self.engine.data_to_send())

    def data_received(self, data):
        super().data_received(data)
        with contextlib.suppress(ngh2.ConnectionStateError):  # after the end of the connection
            self.engine.receive_data(data)
        for event in self.engine.events():
            match event:
                case ngh2.ResponseReceived(stream, headers) | ngh2.TrailersReceived(stream, headers):
                    self.responses[stream].headers.update(headers)
                case ngh2.DataReceived(stream, body):
                    self.responses[stream].body += body
                    if stream not in self.unread:
                        with contextlib.suppress(ngh2.ConnectionStateError):
                            self.engine.acknowledge_received_data(len(body), stream)
                case ngh2.StreamReset(stream, code):
                    self.responses[stream].reset = code
                case ngh2.StreamClosed(stream):
                    self.responses[stream].is_closed = True
        self.flush()

    def open(self, path, body=b"", is_last=True, headers=None, is_read=True):
        stream = self.engine.send_request(head(path, headers))
        if not is_read:
            self.unread.add(stream)
        self.send(stream, body, is_last)
        return stream

    def send(self, stream, body, is_last=False):
        self.engine.send_data(stream, body, end_stream=is_last)
        self.flush()

    def read(self, stream):
        """Begins to read a stream that was in `unread` from its start."""
        self.unread.remove(stream)
        self.engine.acknowledge_received_data(len(self.responses[stream].body), stream)
        self.flush()

    async def ended(self, stream):
        await until(lambda: self.responses[stream].status, "the status of a call")
        return self.responses[stream]

    async def call(self, path, data=b"", headers=None):
        return await self.ended(self.open(path, message(data), headers=headers))
