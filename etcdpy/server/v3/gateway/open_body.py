"""The requests of a stream whose body stays open during the response, as HTTP/2 allows."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Generator
from functools import partial
from typing import Final

from etcdpy.base.protocol.kinds import Fields
from etcdpy.base.protocol.methods import Method
from etcdpy.server.process.scheduler import SMALL
from etcdpy.server.process.work import Work
from etcdpy.server.v3.errors import REQUEST_TOO_LARGE, TOO_MANY_REQUESTS, UNKNOWN, RequestError
from etcdpy.server.v3.gateway.outbox import Outbox
from etcdpy.server.v3.gateway.requests import Limits, requests_in
from etcdpy.server.v3.rpc.call import Session

_SPECIAL: Final = re.compile(rb'[\\"{}]')


class OpenBody:
    def __init__(self, method: Method, next_piece: Callable[[], Awaitable[bytes]], limits: Limits, work: Work) -> None:
        self._method = method
        self._next_piece = next_piece
        self._limits = limits
        self._work = Work(work.share)  # its memory is that of `_data`
        self._data = bytearray()
        self._scanned = self._depth = 0
        self._is_in_string = False
        work.cancel_at_end(self)

    def cancel(self) -> None:
        self._work.end()

    async def next_requests(self) -> list[Fields]:
        """Empty at the end of the body. Raises RequestError."""
        while not await self._work.finish(self._scan(), SMALL):
            self._reserve()
            piece = await self._next_piece()
            if not piece:
                break
            self._data += piece
            self._reserve()
        text = bytes(self._data[: self._scanned])
        del self._data[: self._scanned]
        self._scanned = 0
        self._work.share.count_request()
        return await requests_in(self._method, text, self._limits, self._work)

    async def pass_on(self, session: Session, outbox: Outbox) -> None:
        """As in etcd, invalid JSON ends only the requests. Raises RequestError above a limit."""
        try:
            while requests := await self.next_requests():
                await outbox.wants_requests.wait()
                await outbox.drained()
                for request in requests:
                    await self._work.in_turn(partial(session.receive, request))
        except RequestError as refusal:
            if refusal.kind.code != UNKNOWN:
                raise
        session.end_of_requests()

    def _reserve(self) -> None:
        if len(self._data) > self._limits.body_bytes:
            raise RequestError(REQUEST_TOO_LARGE)
        if not self._work.make_lasting(len(self._data)):
            raise RequestError(TOO_MANY_REQUESTS)

    def _scan(self) -> Generator[None, None, bool]:
        """Returns whether an object ends at `_scanned`. Each byte is read once, however small the pieces are."""
        while found := _SPECIAL.search(self._data, self._scanned):
            self._scanned, character = found.end(), found[0]
            if character == b"\\":
                self._scanned += 1
            elif character == b'"':
                self._is_in_string = not self._is_in_string
            elif not self._is_in_string:
                self._depth += 1 if character == b"{" else -1
                if self._depth <= 0:
                    return True
            yield None
        self._scanned = max(self._scanned, len(self._data))
        return False
