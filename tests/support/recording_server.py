"""The whole server for HTTP/1.x, without a socket, before an API that only records what it executes."""

import asyncio

from etcdpy.server.http.app import App
from etcdpy.server.http.direct import DirectRoutes
from etcdpy.server.http.guard import Guard
from etcdpy.server.http.linger import TOTAL_SECONDS
from etcdpy.server.http.responses import Response
from etcdpy.server.http.server import Server
from tests.support.request_sequences import UNREAD_BYTES

MAX_BODY_BYTES = 1 << 20
READING = ("PUT", "POST")
"""Requests with other methods are executed without their body, as in etcd."""


def executed_by_model(seen):
    """What `executed` must return for these results of `request_sequences.requests_of`."""
    found = []
    for method, target, body, expects_continue, is_chunked in seen:
        reads = method.decode() in READING
        if body is not None or not reads:
            found.append((method, target.partition(b"?")[2], body if reads else b""))
        if expects_continue and not reads and body != b"":
            break  # its client was never asked for the body, so it may leave it out
        if not reads and len(body or b"") >= UNREAD_BYTES + is_chunked:
            break  # Go drops one more byte of chunks than of a body with a length
    return found


async def executed(pieces, pauses, fast_lane):
    """The method, query and body of each executed request. After each piece, the client waits for as many iterations
    of the event loop as the next of `pauses` says. In the end, it closes its sending side. Run it in simulated time."""
    api, loop, errors = _Api(), asyncio.get_running_loop(), []
    loop.set_exception_handler(lambda _, context: errors.append(context))
    server = Server(api, DirectRoutes(api.prepare, MAX_BODY_BYTES, Guard(), False) if fast_lane else None)
    transport = _Transport(server())
    for piece, pause in zip(pieces, pauses, strict=False):
        await transport.receive(piece)
        for _ in range(pause):
            await asyncio.sleep(0)
    await transport.receive(b"")
    await asyncio.sleep(TOTAL_SECONDS + 1)
    assert not server.port.connections, "the connection hangs"
    assert len(asyncio.all_tasks()) == 1, "a task has outlived its connection"
    assert not errors
    assert b" 500 " not in transport.written
    assert transport.written.count(b"X-Executed: ") == len(api.executed), "each executed request gets one response"
    return api.executed


class _Api(App):
    """It responds to POST later, as to a proposal, and to all else at once."""

    def __init__(self):
        super().__init__({})
        self.executed = []

    def _execute(self, method, query, body):
        self.executed.append((method.encode(), query.encode("utf-8", "surrogateescape"), body))
        return Response(200, "X-Executed: yes\r\n")

    async def answer(self, incoming):
        body = await incoming.read(1 << 63) if incoming.method in READING else b""
        response = self._execute(incoming.method, incoming.target.partition("?")[2], body)
        await asyncio.sleep(0.001 if incoming.method == "POST" else 0)
        return response, ""

    def prepare(self, method, path, query, content_type):
        def answer(body, credentials, work, reply):
            response = self._execute(method, query, body)
            if method == "POST":
                asyncio.get_running_loop().call_soon(reply, response)
            else:
                reply(response)

        return answer


class _Transport(asyncio.Transport):
    def __init__(self, protocol):
        super().__init__()
        self.written = b""
        self._protocol, self._is_closing, self._has_eof, self._is_reading = protocol, False, False, True
        protocol.connection_made(self)

    async def receive(self, data):
        """Empty data is the end of the input."""
        while not (self._is_reading or self._is_closing):  # noqa: ASYNC110
            await asyncio.sleep(0.001)
        if self._is_closing:
            return
        if data:
            self._protocol.data_received(data)
        elif not self._protocol.eof_received():
            self.close()

    def write(self, data):
        assert not self._has_eof
        assert not self._is_closing
        self.written += data

    def write_eof(self):
        self._has_eof = True

    def pause_reading(self):
        self._is_reading = False

    def resume_reading(self):
        self._is_reading = True

    def get_write_buffer_size(self) -> int:
        return 0

    def is_closing(self):
        return self._is_closing

    def close(self):
        if not self._is_closing:
            self._is_closing = True
            asyncio.get_running_loop().call_soon(self._protocol.connection_lost, None)

    abort = close
