"""A gRPC client for the v3 API, on grpcio. Messages are dicts as in `etcdpy.base.protocol`: bytes, numbers for enums,
and no fields with default values. A method is the last part of its path.

    with GrpcClient(member.url) as client:
        client.call("Put", {"key": b"k", "value": b"v"})
        watch = client.stream("Watch", {"create_request": {"key": b"k"}})
        assert watch.receive()["created"]

It blocks. With members in the test's own event loop, use `asyncio.to_thread`.
"""

from __future__ import annotations

import os
import queue
import threading
from pathlib import Path

os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")  # its handlers would run in each child that a test starts

import grpc

from etcdpy.base.protocol.methods import METHODS
from etcdpy.server.v3.grpc import codec

DEADLINE_SECONDS = 20.0

_METHODS = {name: method for method in METHODS for name in (method.path, method.path.rpartition("/")[2])}
_OPTIONS = (
    ("grpc.max_receive_message_length", -1),
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.enable_http_proxy", 0),
    ("grpc.enable_retries", 0),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 200),
)


class GrpcError(Exception):
    """`args` are the number of the status code, and the text."""

    def __init__(self, code, text):
        super().__init__(code, text)
        self.code = code
        self.text = text


def _error_of(error):
    return GrpcError(error.code().value[0], error.details())


class GrpcClient:
    """One connection. `url` is http://, https:// or unix:. `ca`, `cert` and `key` are paths. `token` may be changed."""

    def __init__(self, url, token=None, ca=None, cert=None, key=None, options=()):
        self.token = token
        target = url.removeprefix("http://").removeprefix("https://")
        if url.startswith("https://"):
            credentials = grpc.ssl_channel_credentials(*(path and Path(path).read_bytes() for path in (ca, key, cert)))
            self.channel = grpc.secure_channel(target, credentials, (*_OPTIONS, *options))
        else:
            self.channel = grpc.insecure_channel(target, (*_OPTIONS, *options))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        self.channel.close()

    def call(self, name, request=None, timeout=DEADLINE_SECONDS, metadata=(), **options):
        """The response of a unary method. Raises GrpcError."""
        method = _METHODS[name]
        data = codec.encode(method.request, request or {})
        try:
            response = self.channel.unary_unary(method.path)(data, timeout, self._with_token(metadata), **options)
        except grpc.RpcError as error:
            raise _error_of(error) from None
        return _decode(method.response, response)

    def stream(self, name, *requests, timeout=None, metadata=()):
        """Opens a method with a stream of responses. If it takes only one request, that must be given."""
        method = _METHODS[name]
        stream = GrpcStream(self.channel, method, timeout, self._with_token(metadata))
        for request in requests:
            stream.send(request)
        if not method.streams_requests:
            stream.end()
        return stream

    def _with_token(self, metadata):
        return (*metadata, *([("token", self.token)] if self.token else []))


class GrpcStream:
    """Reads only during `receive`, so flow control reaches the server."""

    def __init__(self, channel, method, timeout, metadata):
        self._method = method
        self._requests = queue.SimpleQueue()
        self._call = channel.stream_stream(method.path)(iter(self._requests.get, None), timeout, metadata)
        self._call.add_done_callback(lambda _: self.end())

    def send(self, request):
        self._requests.put(codec.encode(self._method.request, request))

    def end(self):
        """Sends no more requests."""
        self._requests.put(None)

    def cancel(self):
        self._call.cancel()

    def receive(self, seconds=DEADLINE_SECONDS):
        """The next response, or None after the status OK. Raises GrpcError. After `seconds`, it cancels the call."""
        timer = threading.Timer(seconds, self.cancel)
        timer.start()
        try:
            data = next(self._call, None)
        except grpc.RpcError as error:
            raise _error_of(error) from None
        finally:
            timer.cancel()
        return None if data is None else _decode(self._method.response, data)

    def __iter__(self):
        return iter(self.receive, None)


def _decode(message, data):
    """Without the server's limit for repeated fields."""
    return codec.decode(message, data, max_values=1 << 31)
