"""A gRPC server whose responses a test chooses, for what real members do too rarely."""

import contextlib
import socket
import struct
from typing import NamedTuple

import ngh2

from etcdpy.base.protocol.framing import MessageReader, prefix
from etcdpy.base.protocol.methods import METHODS
from etcdpy.client.v3.codec import decode, encode
from tests.support.servers import TcpServer

BY_PATH = {method.path.encode(): method for method in METHODS}
HEAD = [(b":status", b"200"), (b"content-type", b"application/grpc")]


class Asked(NamedTuple):
    """One message of a client, and the ways to respond."""

    name: str
    fields: dict
    headers: dict
    engine: ngh2.Connection
    peer: socket.socket
    stream: int
    cluster: int

    def send(self, revision=1, **fields):
        if not self.headers.setdefault("has head", False):
            self.headers["has head"] = True
            self.engine.send_response(self.stream, HEAD)
        header = {"cluster_id": self.cluster, "revision": revision}
        message = encode(BY_PATH[self.headers[b":path"]].response, {"header": header, **fields})
        self.engine.send_data(self.stream, prefix(len(message)) + message)

    def reply(self, **fields):
        self.send(**fields)
        self.engine.send_trailers(self.stream, [(b"grpc-status", b"0")])

    def status(self, code, text=""):
        trailers = [(b"grpc-status", b"%d" % code), (b"grpc-message", text.encode() or b"failed")]
        self.engine.send_response(self.stream, HEAD + trailers, end_stream=True)

    def reset(self, code):
        self.engine.reset_stream(self.stream, code)

    def go_away(self, last_stream):
        self.peer.sendall(struct.pack(">IBIII", 8 << 8 | 7, 0, 0, max(last_stream, 0), 0))

    def hang_up(self):
        self.peer.shutdown(socket.SHUT_RDWR)


class Fake(TcpServer):
    """The keyword arguments are functions for the methods, such as `Put=`. The others give empty responses."""

    def __init__(self, cluster=7, urls=(), max_streams=1000, port=0, **handlers):
        self.cluster = cluster
        self.handlers = {
            "MemberList": lambda asked: asked.reply(members=[{"ID": 1, "clientURLs": [*urls]}]),
            "Watch": lambda asked: asked.send(created=True),
            **handlers,
        }
        self.asked = []
        self.pings = 0
        self.half_closed = set()
        self.is_paused = False
        self._max_streams = max_streams
        super().__init__(self._serve, ("127.0.0.1", port))
        self.url = f"http://127.0.0.1:{self.port}"
        self.peers = self.connections

    def calls(self, name):
        return [asked for asked in self.asked if asked.name == name]

    def _serve(self, peer):
        engine, streams = ngh2.Connection(ngh2.Role.SERVER), {}
        engine.initiate_connection({ngh2.Setting.MAX_CONCURRENT_STREAMS: self._max_streams})
        with contextlib.suppress(ngh2.ConnectionStateError):  # after a GOAWAY
            while data := peer.recv(1 << 16):
                if not self.is_paused:
                    engine.receive_data(data)
                    for event in engine.events():
                        with contextlib.suppress(ngh2.StreamUnavailableError):  # its reset came in the same read
                            self._handle_event(event, engine, peer, streams)
                    peer.sendall(engine.data_to_send())

    def _handle_event(self, event, engine, peer, streams):
        if isinstance(event, ngh2.PingReceived):
            self.pings += 1
        elif isinstance(event, ngh2.RequestReceived):
            streams[event.stream_id] = dict(event.headers), MessageReader(1 << 30, False)
        elif isinstance(event, ngh2.DataReceived):
            headers, reader = streams[event.stream_id]
            method = BY_PATH[headers[b":path"]]
            if event.end_stream:
                self.half_closed.add(event.stream_id)
            reader.add(event.data)
            while reader.has_message():
                fields = decode(method.request, reader.take())
                name = method.path.rpartition("/")[2]
                self.asked.append(asked := Asked(name, fields, headers, engine, peer, event.stream_id, self.cluster))
                self.handlers.get(name, Asked.reply)(asked)


def in_turn(*handlers):
    """The last one stays."""
    left = [*handlers]
    return lambda asked: (left.pop(0) if len(left) > 1 else left[0])(asked)
