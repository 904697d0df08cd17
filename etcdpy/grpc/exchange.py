"""A plain request over HTTP/2: gives it to the `App` of HTTP/1.1, and sends the response.

The deadlines are those of `etcdpy/http/connection.py`. Where HTTP/1.1 closes the connection, only the stream ends here:
the connection may be a proxy's, with the requests of many clients.
"""

from __future__ import annotations

import asyncio
import logging
from functools import partial
from typing import Final

from multidict import CIMultiDict

from etcdpy.grpc.plain_stream import PlainStream
from etcdpy.http import connection
from etcdpy.http.app import App
from etcdpy.http.request import BadRequest, BodyTooLarge
from etcdpy.http.responses import Response
from etcdpy.http.stream import LargeResponse, Stream
from etcdpy.http.wire import Framing, content_headers
from etcdpy.process.memory import PROGRESS_BYTES
from etcdpy.process.scheduler import SMALL, TASK_SECONDS
from etcdpy.process.work import one_step, resolve
from etcdpy.protocol.status import Headers

log = logging.getLogger(__name__)

_UNCHUNKED: Final = Framing(version=0)
"""As in HTTP/1.0, a body has no chunks."""
_INTERNAL_ERROR: Final = BadRequest("500 Internal Server Error").response


def serve(app: App, stream: PlainStream) -> None:
    """The request gets its task when its connection has its turn."""
    stream.work.start(one_step(lambda: Exchange(app, stream)), _log_failure, SMALL)


def _log_failure(result: object) -> None:
    if isinstance(result, Exception) and not isinstance(result, ConnectionError):
        log.error("unhandled exception in a request", exc_info=result)


class Exchange:
    """Implements `etcdpy.http.app.Incoming` and `etcdpy.http.stream.Client`."""

    def __init__(self, app: App, stream: PlainStream) -> None:
        self.headers = headers = _headers_of(stream.headers)
        self.method = headers[":method"]
        self.target = headers.get(":path", "")
        self.content_length = int(headers["content-length"]) if "content-length" in headers else None
        self.transport = stream.transport
        self.work = stream.work
        self.write = stream.write
        self._app = app
        self._stream = stream
        self._continue_is_due = connection.expects_continue(headers.get("expect", ""))
        self.has_unknown_expectation = bool(headers.get("expect")) and not self._continue_is_due
        self._has_head = False
        self._waiting: list[asyncio.Future[bool]] = []
        self.work.share.charge(TASK_SECONDS)
        stream.on_change = self._wake
        stream.on_cancel = asyncio.get_running_loop().create_task(self._serve()).cancel

    async def _serve(self) -> None:
        try:
            await self._respond()
        except ConnectionError as reason:  # the client reads too slowly, or the body can't be completed
            log.debug("stream ended", extra={"fields": {"reason": str(reason)}})
        except Exception:
            log.exception("unhandled exception in a request")
            if not self._has_head:
                await self._send(_INTERNAL_ERROR, "")
        finally:
            self._stream.on_cancel = None
            self._stream.abort()

    async def _respond(self) -> None:
        try:
            connection.validate_hosts(self.headers.getall("host", []))
            answer, cors = await self._app.answer(self)
        except BadRequest as refusal:
            answer, cors = refusal.response, ""
        if isinstance(answer, Response):
            await self._send(answer, cors)
        else:
            await self._send_stream(answer, cors)

    # The request

    async def read(self, limit: int) -> bytes:
        """Returns the body. Raises `BodyTooLarge`, `BadRequest` or ConnectionError."""
        stream = self._stream
        size = stream.received_bytes if stream.has_all_requests else self.content_length
        if (size or 0) > limit:
            raise BodyTooLarge
        size = limit if size is None else size
        await self.work.room_for_request(size, stream.wait_for_memory)
        stream.expect_body(size)
        if self._continue_is_due and not stream.has_all_requests:
            stream.send_continue()
        body = bytearray()
        progress_bytes, begun = 0, asyncio.get_running_loop().time()
        while True:
            if stream.received_bytes > limit:
                raise BodyTooLarge
            body += stream.take_body()
            if stream.has_all_requests:
                self.work.wait_for_client(None)
                return await self.work.in_turn(partial(bytes, body))
            if len(body) >= progress_bytes:
                progress_bytes = len(body) + PROGRESS_BYTES
                self.work.wait_for_client(stream.abort)
            if not await self._changes_until(connection.body_deadline(begun, len(body))):
                raise BadRequest("408 Request Timeout")

    def stream_begins(self) -> None:
        self._stream.is_endless = True

    # The response

    async def _send(self, response: Response, cors: str) -> None:
        is_head = self.method == "HEAD"
        has_body = bool(response.body) and not is_head
        self._begin(response.status, cors + response.headers + content_headers(response, is_head), has_body)
        self._stream.write_last(response.body)
        await self._sent()

    async def _send_stream(self, answer: Stream, cors: str) -> None:
        is_head = self.method == "HEAD"
        if not isinstance(answer, LargeResponse):
            self.stream_begins()
        self._begin(200, cors + answer.headers, not is_head)
        await answer.send(self, _UNCHUNKED._replace(head_only=True) if is_head else _UNCHUNKED)
        self._stream.finish()
        await self._sent()

    def _begin(self, status: int, lines: str, has_body: bool) -> None:
        fields = [(b":status", b"%d" % status)]
        for line in f"{lines}Date: {self._app.date()}".encode("utf-8", "surrogateescape").split(b"\r\n"):
            name, _, value = line.partition(b":")
            fields.append((name.lower(), value.strip()))
        self._stream.begin(tuple(fields), has_body)
        self._has_head = True

    @property
    def is_congested(self) -> bool:
        return self._stream.is_congested

    async def drained(self) -> None:
        while self._stream.is_congested:
            await self._client_reads()

    async def _sent(self) -> None:
        while self._stream.has_backlog:
            await self._client_reads()

    async def _client_reads(self) -> None:
        """Raises ConnectionError if the client reads nothing for `STALL_SECONDS`."""
        stream = self._stream
        before, deadline = stream.progress, asyncio.get_running_loop().time() + connection.STALL_SECONDS
        while await self._changes_until(deadline):
            if not stream.is_congested and not stream.has_backlog:
                return
        if stream.progress == before:
            raise ConnectionAbortedError("the client reads nothing")

    # Waiting for the stream

    async def _changes_until(self, deadline: float) -> bool:
        loop = asyncio.get_running_loop()
        changed: asyncio.Future[bool] = loop.create_future()
        timer = loop.call_at(deadline, resolve, changed, False)
        self._waiting.append(changed)
        try:
            return await changed
        finally:
            timer.cancel()
            self._waiting.remove(changed)

    def _wake(self) -> None:
        for changed in self._waiting:
            resolve(changed, True)


def _headers_of(fields: Headers) -> CIMultiDict[str]:
    """As HTTP/1.1 would have them: with `Host`, one `Cookie`, and no spaces around the values."""
    headers = CIMultiDict(
        [(name.decode(), value.strip(b" \t").decode("utf-8", "surrogateescape")) for name, value in fields]
    )
    if headers.get(":authority"):
        headers["host"] = headers[":authority"]
    if "cookie" in headers:
        headers["cookie"] = "; ".join(headers.getall("cookie"))
    return headers
