"""A request that has a task, in any version of HTTP, and the reader of its body."""

from __future__ import annotations

import asyncio
import re
from abc import abstractmethod
from functools import partial

from multidict import MultiMapping

from etcdpy.server.http.request import BadRequest, BodyTooLarge
from etcdpy.server.process.memory import PROGRESS_BYTES
from etcdpy.server.process.record import REFUSALS
from etcdpy.server.process.work import Work

BODY_GRACE_SECONDS = 10.0
BODY_BYTES_PER_SECOND = 10_000
"""After the grace period, a body must arrive at this rate."""

_VALID_HOST = re.compile(r"[A-Za-z0-9!$%&()*+,\-.:;=\[\]'_~]*")


class Incoming:
    """The names in `headers` have no case. If it `is_duplex`, the body may go on during the response. If it
    `can_upgrade`, its connection may become a websocket."""

    method: str
    target: str
    headers: MultiMapping[str]
    content_length: int | None
    work: Work
    is_duplex = continue_is_due = can_upgrade = False

    def validate_head(self) -> None:
        """Raises `BadRequest` for a head that Go's server refuses before it calls a handler."""
        hosts = self.headers.getall("Host", [""])
        if len(hosts) > 1:
            raise BadRequest()
        if not _VALID_HOST.fullmatch(hosts[0]):
            raise BadRequest("400 Bad Request: malformed Host header")
        self.continue_is_due = "100-continue" in self.headers.get("Expect", "").lower().replace(" ", "").split(",")

    async def read(self, limit: int) -> bytes:
        """Returns the body. Raises `BodyTooLarge`, `BadRequest` or ConnectionError."""
        body, room, progress_bytes, begun = bytearray(), -1, 0, 0.0
        while max(len(body), self.content_length or 0) <= limit:
            if len(body) > room:
                room, progress_bytes = await self.make_room(len(body), limit), len(body)
                begun = asyncio.get_running_loop().time()
            if len(body) >= progress_bytes:
                progress_bytes = len(body) + PROGRESS_BYTES
                self.work.wait_for_client(self.abort)
            try:
                async with asyncio.timeout_at(begun + BODY_GRACE_SECONDS + len(body) / BODY_BYTES_PER_SECOND):
                    piece = await self.next_piece()
            except TimeoutError:
                REFUSALS["stalled"] += 1
                raise BadRequest("408 Request Timeout") from None
            body += piece
            self.work.some_data_moved()
            if not piece or len(body) == self.content_length:
                self.work.wait_for_client(None)
                return await self.work.in_turn(partial(bytes, body))
        REFUSALS["size"] += 1
        raise BodyTooLarge

    @abstractmethod
    async def make_room(self, size: int, limit: int) -> int:
        """Waits for memory, when `size` bytes of the body are read. Returns how many may be read with it."""

    @abstractmethod
    async def next_piece(self) -> bytes:
        """Empty at the end of the body. First sends status 100, if that is due."""

    @abstractmethod
    def abort(self) -> None:
        """Ends the request at once. Unsent data is lost."""
