"""The HTTP side of the catalog: routes, parameters, blocking queries and headers."""

from __future__ import annotations

import asyncio
import contextlib
import gzip
import random
import re
import socket
from collections.abc import Collection
from functools import cached_property, partial
from time import monotonic
from typing import Final, NamedTuple

from aiohttp import hdrs, web
from aiohttp.typedefs import Handler

from etcdpy.base.golang.duration import parse_duration
from etcdpy.registry.consul.documents import DATACENTER, Listing, encode, node_id
from etcdpy.registry.consul.results import ENDPOINTS, Endpoint, Selection
from etcdpy.registry.consul.state import EVERYTHING, State
from etcdpy.registry.instance import with_port
from etcdpy.registry.loading import Loader

DEFAULT_WAIT_SECONDS: Final = 300.0
LONGEST_WAIT_SECONDS: Final = 600.0
JITTER: Final = 1 / 16
"""Up to this share is added to the time of a blocking query, so that its readers don't return together."""

FIRST_COPY_SECONDS: Final = 2.0
"""Directly after the start, a request waits this long for the copy. Prometheus pauses for 15 s after an error."""

GZIP_BYTES: Final = 4096
"""Smaller bodies are never compressed."""

LONG_INDEX: Final = re.compile(r"[1-9][0-9]{14,19}|[1-9](\.[0-9]{1,19})?e[+ ]?1[4-9]")
"""Version 0.3.0 sent indexes of 16 digits, which Lua writes as `1.7983063776917e+15`. They are older than ours."""

CACHE_BYTES: Final = 64 << 20
CACHE_SECONDS: Final = 60.0
"""The cache of bodies is emptied this often. Otherwise, it would fill with services and filters of long ago."""

TRUE: Final = ("", "1", "t", "T", "true", "True", "TRUE")
FALSE: Final = ("0", "f", "F", "false", "False", "FALSE")
HEADERS: Final = {"X-Consul-KnownLeader": "true", "X-Consul-LastContact": "0"}
"""Readers discard a response without a leader or with an old contact. Here, the last state is the best there is."""


class Blocking(NamedTuple):
    after: int
    """The index that the reader has, or 0."""
    seconds: float


class Body:
    def __init__(self, index: int, plain: bytes) -> None:
        self.index = index
        self.plain = plain

    @cached_property
    def compressed(self) -> bytes:
        return gzip.compress(self.plain, compresslevel=1)


class Api:
    def __init__(self, state: State, loader: Loader) -> None:
        self.requests = 0
        self._state = state
        self._loader = loader
        self._bodies: dict[tuple[Endpoint, Selection], Body] = {}
        self._cached_bytes = 0
        self._emptied_at = monotonic()

    def application(self) -> web.Application:
        application = web.Application(middlewares=[self._admit])
        application.add_routes([web.get(path, partial(self._read, one)) for path, one in ENDPOINTS.items()])
        application.add_routes(
            [
                web.get("/v1/catalog/datacenters", _datacenters),
                web.get("/v1/status/leader", _leader),
                web.get("/v1/status/peers", _peers),
                web.get("/v1/agent/self", _agent),
                web.get("/v1/kv/{key:.*}", _no_key),
            ]
        )
        return application

    @web.middleware
    async def _admit(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        self.requests += 1
        if request.method not in (hdrs.METH_GET, hdrs.METH_HEAD):
            text = f"method {request.method} not allowed: this catalog is read-only"
            raise web.HTTPMethodNotAllowed(request.method, [hdrs.METH_GET, hdrs.METH_HEAD], text=text)
        query = request.query
        if query.get("dc", "") not in ("", DATACENTER):
            raise web.HTTPInternalServerError(text=f"No path to datacenter {query['dc']!r}: there is only {DATACENTER}")
        for name in ("ns", "partition", "peer"):
            if query.get(name):
                raise web.HTTPBadRequest(text=f"{name} {query[name]!r}: this catalog has no such division")
        if "consistent" in query and ("stale" in query or "cached" in query):
            raise web.HTTPBadRequest(text="consistent can't be combined with stale or cached")
        return await handler(request)

    async def _read(self, endpoint: Endpoint, request: web.Request) -> web.Response:
        selection, blocking = _selection(request), _blocking(request)
        service = selection.name if endpoint.is_of_service else EVERYTHING
        if not self._state.is_complete:
            await self._wait_for_copy()
        if blocking.after:
            if selection.filter:
                _encoded(endpoint, [], selection)  # a mistake is reported at once
            await self._state.wait(service, blocking.after, blocking.seconds)
        body = self._body(endpoint, selection, service)
        headers = {**HEADERS, "X-Consul-Index": str(body.index), hdrs.VARY: hdrs.ACCEPT_ENCODING}
        if len(body.plain) >= GZIP_BYTES and _accepts_gzip(request):
            return _json(body.compressed, {**headers, hdrs.CONTENT_ENCODING: "gzip"})
        return _json(body.plain, headers)

    async def _wait_for_copy(self) -> None:
        """An empty result would make readers drop all their routes and targets."""
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._loader.completed.wait(), FIRST_COPY_SECONDS)
        if reason := self._loader.why_not_ready():
            raise web.HTTPServiceUnavailable(text=reason)

    def _body(self, endpoint: Endpoint, selection: Selection, service: str) -> Body:
        index = self._state.index(service)
        body = self._bodies.get((endpoint, selection))
        if body is None or body.index != index:
            if self._cached_bytes > CACHE_BYTES or monotonic() - self._emptied_at > CACHE_SECONDS:
                self._bodies, self._cached_bytes, self._emptied_at = {}, 0, monotonic()
            body = Body(index, _encoded(endpoint, self._state.listings(service), selection))
            self._bodies[endpoint, selection] = body
            self._cached_bytes += len(body.plain) + len(repr(selection)) + GZIP_BYTES
        return body


def _encoded(endpoint: Endpoint, listings: Collection[Listing], selection: Selection) -> bytes:
    try:
        return endpoint.body(listings, selection)
    except ValueError as error:  # Consul's status
        raise web.HTTPInternalServerError(text=f"filter {selection.filter!r}: {error}") from None


def _selection(request: web.Request) -> Selection:
    query = request.query
    name, passing = request.match_info.get("name"), query.get("passing", "false")
    if name == "":
        raise web.HTTPBadRequest(text=f"a name is missing after {request.path}")
    if passing not in TRUE + FALSE:
        raise web.HTTPBadRequest(text=f"passing {passing!r}: expected true or false")
    tags = frozenset(tag.lower() for tag in query.getall("tag", ()))
    return Selection(name or "", tags, passing in TRUE, "node-meta" in query, query.get("filter", "").strip())


def _blocking(request: web.Request) -> Blocking:
    index, wait = request.query.get("index") or "0", request.query.get("wait") or "0"
    if LONG_INDEX.fullmatch(index):
        index = "0"
    if not re.fullmatch(r"[0-9]{1,20}", index):
        raise web.HTTPBadRequest(text=f"index {index!r}: expected the X-Consul-Index of an earlier response")
    try:
        seconds = parse_duration(wait)
    except ValueError:
        raise web.HTTPBadRequest(text=f"wait {wait!r}: expected a duration with its unit, such as 30s") from None
    seconds = min(seconds, LONGEST_WAIT_SECONDS) if seconds > 0 else DEFAULT_WAIT_SECONDS
    return Blocking(int(index), seconds * (1 + random.uniform(0, JITTER)))


def _accepts_gzip(request: web.Request) -> bool:
    return re.search(r"\bgzip\b(?!\s*;\s*q=0(?!\.0*[1-9]))", request.headers.get(hdrs.ACCEPT_ENCODING, "")) is not None


def _json(body: bytes, headers: dict[str, str] | None = None) -> web.Response:
    return web.Response(body=body, headers=headers, content_type="application/json")


def _own_address(request: web.Request) -> tuple[str, int]:
    host, port, *_ = request.get_extra_info("sockname") or ("127.0.0.1", 0)
    return host, port


async def _datacenters(_: web.Request) -> web.Response:
    return _json(encode([DATACENTER]))


async def _leader(request: web.Request) -> web.Response:
    return _json(encode(with_port(*_own_address(request))))


async def _peers(request: web.Request) -> web.Response:
    return _json(encode([with_port(*_own_address(request))]))


async def _agent(request: web.Request) -> web.Response:
    name, (host, port) = socket.gethostname(), _own_address(request)
    config = {"Datacenter": DATACENTER, "NodeName": name, "NodeID": node_id(name), "Server": False}
    return _json(encode({"Config": config, "Member": {"Name": name, "Addr": host, "Port": port}, "Meta": {}}))


async def _no_key(request: web.Request) -> web.Response:
    """Consul's key-value store is always empty. Fabio waits for keys in it, and would ask without a pause."""
    blocking = _blocking(request)
    if blocking.after:
        await asyncio.sleep(blocking.seconds)
    return web.Response(status=404, headers={**HEADERS, "X-Consul-Index": "1"})
