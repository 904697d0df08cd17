"""One interface for a connection on each transport. A response fills while it arrives."""

import json
from collections import deque

import httptools

from etcdpy.base.golang.json_values import loads
from etcdpy.base.protocol.methods import METHODS
from etcdpy.server.v3.gateway.json_codec import codec_of
from etcdpy.server.v3.grpc import codec
from tests.support import http2
from tests.support.http_fakes import FORM, request_bytes
from tests.support.v3_json import encoded
from tests.support.waiting import until


class Link:
    def v3(self, path, message, headers=None):
        return self.request("POST", f"/v3/{path}", json.dumps(encoded(message)), headers)

    async def status(self, response):
        """Waits for the end. A gRPC error with the HTTP status 200 gives its own code."""
        await until(lambda: response.is_closed or response.status or self.is_closed, "the end of a response")
        status = int(response.headers.get(b":status", 0))
        return (status == 200 and response.status and response.status[0]) or status


class Http1(Link, http2.RawClient):
    def __init__(self):
        super().__init__()
        self._open = deque()
        self._parser = httptools.HttpResponseParser(self)

    def request(self, method, target, body=None, headers=None):
        lines = "".join(f"{name}: {value}\r\n" for name, value in (headers or {}).items() if name != "host")
        data = request_bytes(method, target, body, headers=lines, closes=False)
        self.transport.write(data.replace(b"localhost", (headers or {}).get("host", "localhost").encode(), 1))
        self._open.append(http2.Response())
        return self._open[-1]

    def data_received(self, data):
        self._parser.feed_data(data)

    def on_headers_complete(self):
        self._open[0].headers[b":status"] = self._parser.get_status_code()

    def on_body(self, data):
        self._open[0].body += data

    def on_message_complete(self):
        self._open.popleft().is_closed = True


class Http2(Link, http2.Client):
    def request(self, method, target, body=None, headers=None):
        headers = dict(headers or {})
        fields = {":method": method, ":scheme": "http", ":path": target, ":authority": headers.pop("host", "localhost")}
        fields |= headers | ({"content-type": FORM, "content-length": str(len(body))} if body else {})
        stream = self.engine.send_request([(a.encode(), b.encode()) for a, b in fields.items()], end_stream=not body)
        if body:
            self.engine.send_data(stream, body.encode(), end_stream=True)
        self.flush()
        return self.responses[stream]


class Grpc(Http2):
    def v3(self, path, message, headers=None):
        method = next(one for one in METHODS if path in one.routes)
        data = codec.encode(
            method.request, codec_of(method.request).decode(loads(json.dumps(encoded(message)).encode(), only=True))
        )
        return self.responses[self.open(method.path, http2.message(data), headers=headers)]
