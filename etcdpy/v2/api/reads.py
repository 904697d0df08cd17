"""Executes reads. A large result is rendered in steps, and once for all clients that ask for the same.

If a member fails, a thousand clients may read the same large directory at once. Those that wait together get one
response, which shows the store at a moment after all their requests. A response is rendered whole before it is sent. So
only one is rendered at a time, and the next one begins when there is memory for it. Huge ones have a line of their own.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator
from functools import partial
from typing import Any, Final

from etcdpy.process.scheduler import SMALL, Share
from etcdpy.process.work import Work, one_step
from etcdpy.v2.api.render import listing_parts
from etcdpy.v2.commands import Get
from etcdpy.v2.errors import RAFT_INTERNAL, EtcdError
from etcdpy.v2.service import Service
from etcdpy.v2.store.listing import Listing

SMALL_BYTES: Final = 128 << 10
HUGE_BYTES: Final = 2 << 20
PIECE_BYTES: Final = 64 << 10
PARTS_AT_ONCE: Final = 100
MAX_GROWTH: Final = 8
MAX_EXTRA_BYTES = 256 << 20
"""A response may be this many times as large as the store, plus so much. Each key repeats the path of its directory."""


class Rendered:
    """One response, with the requests that wait for it. Its own `work` ends with the last of theirs."""

    def __init__(self, on_end: Callable[[Rendered], object]) -> None:
        self.index = 0
        self.size = 0
        self.work = Work(Share())
        self._pieces: list[bytes] = []
        self._waiting: list[Callable[[Any], None]] = []
        self._readers = 0
        self._on_end = on_end

    def add_reader(self, work: Work, done: Callable[[Any], None]) -> None:
        self._waiting.append(done)
        self._readers += 1
        work.cancel_at_end(self)

    def cancel(self) -> None:
        self._readers -= 1
        if not self._readers:
            self._on_end(self)
            self._drop()

    def render(self, listing: Listing, max_bytes: int) -> Generator[None, None, None]:
        self.index = listing.index
        parts: list[str] = []
        length = 0
        for part in listing_parts(listing.views()):
            parts.append(part)
            length += len(part)
            if length >= PIECE_BYTES:
                self._add_piece(parts, max_bytes)
                parts, length = [], 0
            if not part or len(parts) % PARTS_AT_ONCE == 0:
                yield None
        self._add_piece(parts, max_bytes)

    def respond(self, result: Any) -> None:
        waiting, self._waiting = self._waiting, []
        for done in waiting:
            done(result)

    def pieces(self) -> Iterator[bytes]:
        """Raises ConnectionError if all readers have stalled, and others needed the memory."""
        for place in range(max(len(self._pieces), 1)):
            if self.work.has_ended:
                raise ConnectionAbortedError("the client reads too slowly")
            self.work.wait_for_client(self._drop)
            yield self._pieces[place]

    def _add_piece(self, parts: list[str], max_bytes: int) -> None:
        data = "".join(parts).encode()
        self._pieces += [data[first : first + 2 * PIECE_BYTES] for first in range(0, len(data), 2 * PIECE_BYTES)]
        self.size += len(data)
        if self.size > max_bytes:
            raise EtcdError(RAFT_INTERNAL, f"the response has more than {max_bytes} bytes: read fewer keys at once")

    def _drop(self) -> None:
        self._pieces = []
        self.work.end()


class Reads:
    """`done` gets an `Event`, a `Rendered` or an exception. It may not be called if the work ends before."""

    def __init__(self, service: Service) -> None:
        self._service = service
        self._store = service.store
        self._large, self._huge = _Line(service), _Line(service)

    def is_small(self, get: Get) -> bool:
        return self._store.fits(get.path, get.recursive, SMALL_BYTES)

    def read(self, get: Get, work: Work, done: Callable[[Any], None]) -> None:
        if get.quorum:
            work.cancel_at_end(self._service.node.read_index(lambda failure: self._confirmed(failure, get, work, done)))
        else:
            self._read_now(get, work, done)

    def _confirmed(self, failure: Exception | None, get: Get, work: Work, done: Callable[[Any], None]) -> None:
        """One ReadIndex releases many reads together."""
        if failure is not None:
            done(failure)
        elif work.share.has_turn():
            self._read_now(get, work, done)
        else:
            work.start(one_step(partial(self._read_now, get, work, done)), lambda _: None, SMALL)

    def _read_now(self, get: Get, work: Work, done: Callable[[Any], None]) -> None:
        if self.is_small(get):
            done(self._service.read_now(get))
            return
        self._store.stats.succeeded("gets")
        get = get._replace(quorum=False)
        is_huge = get in self._huge.waiting or (
            get not in self._large.waiting and not self._store.fits(get.path, get.recursive, HUGE_BYTES)
        )
        (self._huge if is_huge else self._large).add(get, work, done)


class _Line:
    def __init__(self, service: Service) -> None:
        self.waiting: dict[Get, Rendered] = {}
        self._service = service
        self._is_busy = False

    def add(self, get: Get, work: Work, done: Callable[[Any], None]) -> None:
        if get not in self.waiting:
            self.waiting[get] = Rendered(partial(self._forget, get))
        self.waiting[get].add_reader(work, done)
        self._begin_next()

    def _forget(self, get: Get, response: Rendered) -> None:
        if self.waiting.get(get) is response:
            del self.waiting[get]

    def _begin_next(self) -> None:
        if self.waiting and not self._is_busy:
            self._is_busy = True
            get = next(iter(self.waiting))
            response = self.waiting[get]
            response.work.start(self._render(get, response), partial(self._reserve, response))

    def _render(self, get: Get, response: Rendered) -> Generator[None, None, None]:
        """Until its first step, more requests can join."""
        del self.waiting[get]
        store = self._service.store
        listing = store.begin_listing(get.path, get.recursive, get.sorted, self._service.now_ns())
        try:
            yield from response.render(listing, MAX_EXTRA_BYTES + MAX_GROWTH * store.bytes)
        finally:
            store.end_listing(listing)

    def _reserve(self, response: Rendered, failure: Exception | None) -> None:
        if failure is None:
            response.work.reserve_response(response.size, partial(self._respond, response, response))
        else:
            self._respond(response, failure)

    def _respond(self, response: Rendered, result: Any) -> None:
        self._is_busy = False
        if not response.work.has_ended:
            response.respond(result)
        self._begin_next()
