"""Blocking clients for each transport of a member. They make no reference cycles, so all garbage is the member's.

Each connection makes one call at a time: `begin` or `request`, then `first` or `last`. Both return whether the call has
succeeded so far.
"""

import contextlib
import socket
import struct

import ngh2

from etcdpy.server.v3.gateway.json_codec import codec_of
from etcdpy.server.v3.grpc import codec
from tests.support.http2 import message

SECONDS = 20.0
CANCEL = 8


class Connection:
    """`headers` go with each request."""

    def __init__(self, port, context=None, headers=None):
        self.headers = headers or {}
        self.socket = socket.socket()
        self.socket.settimeout(SECONDS)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.connect(("127.0.0.1", port))
        if context is not None:
            self.socket = context.wrap_socket(self.socket, server_hostname="127.0.0.1")
        self._received = b""

    is_reusable = False

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def send(self, data):
        with contextlib.suppress(ConnectionError):  # the member may refuse a request before it has all of it
            self.socket.sendall(data)

    def close(self):
        self.socket.close()

    def cancel(self):
        self.close()

    def vanish(self):
        """The member gets a TCP reset."""
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.close()

    def wait_until_closed(self):
        with contextlib.suppress(ConnectionError):
            while self.socket.recv(1 << 16):
                pass

    def receive(self):
        data = self.socket.recv(1 << 16)
        assert data, "the member has closed the connection"
        return data

    def read(self, size):
        while len(self._received) < size:
            self._received += self.receive()
        data, self._received = self._received[:size], self._received[size:]
        return data

    def read_until(self, end):
        while end not in self._received:
            self._received += self.receive()
        return self.read(self._received.index(end) + len(end))


class Gateway:
    """Makes calls with `request`."""

    @staticmethod
    def serves(method):
        return bool(method.routes)

    def begin(self, method, fields, headers=None):
        """`fields` may be bytes, which are sent as they are."""
        body = fields if isinstance(fields, bytes) else codec_of(method.request).encode(fields).encode()
        self.request("POST", f"/v3/{method.routes[0]}", body, headers)


class Http1(Gateway, Connection):
    def request(self, verb, target, body=b"", headers=None):
        fields = {"host": "127.0.0.1", "content-length": len(body), **self.headers, **(headers or {})}
        lines = "".join(f"{name}: {value}\r\n" for name, value in fields.items())
        self.send(f"{verb} {target} HTTP/1.1\r\n{lines}\r\n".encode() + body)
        self.head, self.body = None, b""

    def first(self):
        self.head = self.head or self.read_until(b"\r\n\r\n").lower()
        return int(self.head[9:12]) < 400

    def last(self):
        is_success = self.first()
        if b"content-length: " in self.head:
            self.body = self.read(int(self.head.partition(b"content-length: ")[2].partition(b"\r")[0]))
        elif b"chunked" in self.head:
            while chunk := self.read(int(self.read_until(b"\r\n"), 16) + 2)[:-2]:
                self.body += chunk
        return is_success and not self.body.startswith(b'{"error"')

    @property
    def is_reusable(self):
        return b"connection: close" not in self.head


class WebSocket(Gateway, Connection):
    def request(self, verb, target, body, headers):
        upgrade = {"upgrade": "websocket", "connection": "upgrade", "sec-websocket-version": 13}
        Http1.request(self, "GET", target, b"", {**upgrade, "sec-websocket-key": "A" * 22 + "==", **(headers or {})})
        assert self.read_until(b"\r\n\r\n").startswith(b"HTTP/1.1 101")
        self._send_frame(1, body)

    def _send_frame(self, kind, payload):
        """Its mask is zero."""
        size = len(payload)
        length = bytes([0x80 | size]) if size < 126 else struct.pack(">BQ", 0xFF, size)
        self.send(bytes([0x80 | kind]) + length + bytes(4) + payload)

    def _read_frame(self):
        kind, size = self.read(2)
        return kind & 15, self.read(size if size < 126 else int.from_bytes(self.read(2 if size == 126 else 8)))

    def first(self):
        kind, self.body = self._read_frame()
        return kind == 1 and not self.body.startswith(b'{"error"')

    def last(self):
        is_success = self.first()
        while self._read_frame()[0] != 8:
            pass
        self._send_frame(8, b"")
        return is_success

    def cancel(self):
        self._send_frame(8, b"")


class Http2(Gateway, Connection):
    is_reusable = True

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self._engine = ngh2.Connection(ngh2.Role.CLIENT)
        self._engine.initiate_connection()

    def request(self, verb, target, body=b"", headers=None, is_last=True):
        fields = {":method": verb, ":scheme": "http", ":path": target, ":authority": "127.0.0.1"}
        fields |= {**self.headers, **(headers or {})}
        self._stream = self._engine.send_request([(name.encode(), str(one).encode()) for name, one in fields.items()])
        self._engine.send_data(self._stream, body, end_stream=is_last)
        self.head, self.body, self._has_ended = {}, b"", False
        self.send(self._engine.data_to_send())

    def _read_events(self):
        self._engine.receive_data(self.receive())
        self.send(self._engine.data_to_send())  # first, because the end of a long request can close its stream
        for event in self._engine.events():
            match event:
                case ngh2.ResponseReceived(self._stream, headers) | ngh2.TrailersReceived(self._stream, headers):
                    self.head.update(headers)
                case ngh2.DataReceived(self._stream, data):
                    self.body += data
                case ngh2.StreamClosed(self._stream):
                    self._has_ended = True

    def first(self):
        while not self.head and not self._has_ended:
            self._read_events()
        is_error = self.head.get(b"grpc-status", b"0") != b"0" or self.body.startswith(b'{"error"')
        return int(self.head.get(b":status", 500)) < 400 and not is_error

    def last(self):
        while not self._has_ended:
            self._read_events()
        return self.first()

    def cancel(self):
        """The connection stays open."""
        self._engine.reset_stream(self._stream, CANCEL)
        self.send(self._engine.data_to_send())


class Grpc(Http2):
    @staticmethod
    def serves(method):
        return True

    def begin(self, method, fields, headers=None):
        data = fields if isinstance(fields, bytes) else codec.encode(method.request, fields)
        headers = {"content-type": "application/grpc", "te": "trailers", **(headers or {})}
        self.request("POST", method.path, message(data), headers, is_last=not method.streams_requests)


class OpenBody(Http2):
    """The gateway's streams of requests, whose body doesn't end."""

    @staticmethod
    def serves(method):
        return method.streams_requests

    def request(self, verb, target, body=b"", headers=None):
        super().request(verb, target, body, headers, is_last=False)
