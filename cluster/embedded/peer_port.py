"""The port on which a member hears from the others."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import Final
from urllib.parse import urlsplit

from aiohttp import web

from cluster.members.json_form import for_peers
from cluster.members.membership import Membership
from cluster.process.logs import get_logger
from cluster.tls.contexts import HANDSHAKE_SECONDS, Tls
from cluster.tls.listener import ListenerContext
from cluster.transport.handler import peer_handler
from cluster.transport.transport import Transport
from etcdpy.base.names.aio import patiently
from etcdpy.base.names.spelling import host_of
from etcdpy.base.names.urls import known_addresses

log = get_logger(__name__)

CLOSE_SECONDS: Final = 1.0


def valid_urls(name: str, urls: str | Sequence[str], *, has_tls: bool) -> tuple[str, ...]:
    """A member's peer URLs. Raises ValueError."""
    if not (isinstance(name, str) and name):
        raise ValueError(f"a member's name is {name!r}: expected a non-empty string")
    checked = checked_urls(f"the URL of {name!r}", urls, has_tls=has_tls)
    for url in checked:
        if urlsplit(url).hostname in ("0.0.0.0", "::"):  # no error, because it works while all share one host
            log.warning("other hosts cannot reach %r at %s: give it its own address, and set listen=%s", name, url, url)
    return checked


def checked_urls(field: str, urls: str | Sequence[str], *, has_tls: bool) -> tuple[str, ...]:
    """Raises ValueError."""
    scheme, condition = ("https", "with") if has_tls else ("http", "without")
    listed = tuple(urls) if isinstance(urls, list | tuple) else (urls,)
    if not listed or not all(_is_valid(url, scheme) for url in listed):
        raise ValueError(f"{field} is {urls!r}: {condition} tls, expected {scheme}://HOST:PORT")
    return tuple(str(url).removesuffix("/") for url in listed)


def _is_valid(url: object, scheme: str) -> bool:
    with suppress(ValueError):
        parts = urlsplit(str(url))
        return bool(parts.hostname and parts.port) and str(url).removesuffix("/") == f"{scheme}://{parts.netloc}"
    return False


class PeerPort:
    def __init__(self, transport: Transport, membership: Membership, tls: Tls | None) -> None:
        self.tls = tls
        self._membership = membership
        self._http = web.Server(peer_handler(transport, self._members), access_log=None)
        self._listeners: list[asyncio.Server] = []

    async def bind(self, url: str) -> None:
        """Raises OSError."""
        try:
            await self._bind(url)
        except OSError as error:
            error.add_note(f"Cannot listen on {url}. If this host has another address or port, set listen=URL.")
            raise

    async def _bind(self, url: str) -> None:
        parts, tls = urlsplit(url), self.tls
        listener = await asyncio.get_running_loop().create_server(
            tls.guard(self._http) if tls else self._http,
            await patiently(lambda: known_addresses(host_of(parts))),
            parts.port or 0,
            ssl=ListenerContext(tls) if tls else None,
            ssl_handshake_timeout=HANDSHAKE_SECONDS if tls else None,
            start_serving=False,
        )
        self._listeners.append(listener)

    def descriptors(self) -> list[int]:
        """Those of the listening sockets, and of the accepted connections."""
        transports = [connection.transport for connection in self._http.connections]
        sockets = [one.get_extra_info("socket") for one in transports if one is not None and not one.is_closing()]
        sockets += [listening for listener in self._listeners for listening in listener.sockets]
        return [one.fileno() for one in sockets if one is not None and one.fileno() >= 0]

    async def listen(self) -> None:
        for listener in self._listeners:
            await listener.start_serving()

    async def stop_listening(self) -> None:
        """asyncio leaks a connection that it has accepted directly before `close`. So accepting ends first."""
        for listener in self._listeners:
            for listening in listener.sockets:
                asyncio.get_running_loop().remove_reader(listening.fileno())
        await asyncio.sleep(0)
        for listener in self._listeners:
            listener.close()

    async def close(self) -> None:
        """Call it after `stop_listening`, when the transport has stopped."""
        for connection in self._http.connections:
            if connection.transport is not None:
                connection.transport.abort()
        await self._http.shutdown(CLOSE_SECONDS)

    async def _members(self, request: web.BaseRequest) -> web.StreamResponse:
        """For members that join, and for those that meet an unknown peer."""
        if request.path != "/members":
            return web.Response(status=404)
        headers = {"X-Etcd-Cluster-Id": f"{self._membership.cluster_id:x}"}
        return web.json_response([for_peers(member) for member in self._membership.members], headers=headers)
