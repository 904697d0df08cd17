"""Opens connections to other members, with the head of an HTTP/1.1 request.

It uses no HTTP client, because after the heads most connections carry frames or a snapshot instead of HTTP. The caller
sets the time limits.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
from collections.abc import Awaitable, Callable, Iterable, Mapping
from time import perf_counter
from typing import Any, NamedTuple
from urllib.parse import unquote, urlsplit

import httptools

from cluster.errors import without_frames
from cluster.process.system import limit_unacknowledged_time
from cluster.tls.certificate import Certificate, names_one_of
from cluster.tls.contexts import Tls
from etcdpy.base.names import aio
from etcdpy.base.names.resolver import DnsError, problem_with
from etcdpy.base.names.spelling import certified_host, host_of

MAX_HEAD_BYTES = 16 << 10
MAX_ANSWER_BYTES = 1 << 20
DEAD_AFTER_MS = 5000
CONNECT_SECONDS = 2.0
"""Short, because the kernel repeats a lost SYN only after increasing pauses, even if the network works again."""
LOOKUP_SECONDS = 1.5
"""Then the caller learns that DNS is the cause. The look-up goes on, and a retry gets its result."""
OPEN_SECONDS = LOOKUP_SECONDS + CONNECT_SECONDS + 0.25
"""For both steps and the TLS handshake, whatever function opens the connection."""

Connect = Callable[..., Awaitable[tuple[asyncio.StreamReader, asyncio.StreamWriter]]]


class DialError(Exception):
    """A peer is unreachable or rejected the request.

    Attributes:
        status: The HTTP status of the response, or 0.
        is_dns: Whether the peer's hostname failed to resolve.
    """

    def __init__(self, reason: str, status: int = 0, *, is_dns: bool = False) -> None:
        super().__init__(reason)
        self.status = status
        self.is_dns = is_dns


class Connection(NamedTuple):
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter

    def abort(self) -> None:
        self.writer.transport.abort()
        if (error := self.reader.exception()) is not None:
            without_frames(error)

    async def close(self, seconds: float) -> None:
        """Closes the connection. Waits at most `seconds` until all data is sent."""
        self.writer.close()
        with contextlib.suppress(OSError, TimeoutError):
            async with asyncio.timeout(seconds):
                await self.writer.wait_closed()


async def open_connection(host: str, port: int, **options: Any) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Like `asyncio.open_connection`, with the process's resolver. The look-up takes no time from the connection."""
    lookup = await aio.resolve(host, LOOKUP_SECONDS)
    return await asyncio.open_connection(sock=await aio.connect(lookup, port, CONNECT_SECONDS), **options)


class Dialler:
    """Opens the outgoing connections to other members, for Raft streams, snapshots and queries.

    Args:
        connect: Called for each connection, with the arguments of `asyncio.open_connection`.
        requires_tls: Treat URLs without TLS as unreachable.
    """

    def __init__(self, tls: Tls | None = None, connect: Connect = open_connection, requires_tls: bool = False) -> None:
        self._requires_tls = requires_tls
        self._tls = tls
        self._connect = connect

    @property
    def uses_certificates(self) -> bool:
        """Whether peers must present a certificate."""
        return self._tls is not None and self._tls.config.verify_clients

    def at(self, address: str) -> Dialler:
        """Return a dialler that connects to `address` instead of a URL's host. TLS still verifies the URL's host."""
        connect = self._connect
        return Dialler(self._tls, lambda _, port, **options: connect(address, port, **options), self._requires_tls)

    def identifies(self, certificate: Certificate, urls: Iterable[str], remote: str) -> bool:
        """Return whether a peer at `remote` with this verified certificate can be the member with these URLs."""
        return self._tls.identifies(certificate, urls, remote) if self._tls else names_one_of(certificate, urls)

    async def request(self, url: str, method: str, path: str, headers: Mapping[str, str], *, expect: int) -> Connection:
        """Send an HTTP request line and headers to a peer, and return the open connection.

        Use `asyncio.timeout` to limit the wait.

        Raises:
            DialError: The peer is unreachable, or the response status is not `expect`. The connection is closed.
        """
        return (await self.exchange_heads(url, method, path, headers, expect=expect))[0]

    async def exchange_heads(
        self, url: str, method: str, path: str, headers: Mapping[str, str], *, expect: int
    ) -> tuple[Connection, dict[str, str]]:
        """Send a request like `request`, and return the connection and the response headers with lowercase names."""
        connection = await self._open(url)
        try:
            connection.writer.write(_head(url, method, path, headers))
            status, reason, theirs = await _read_whole_head(connection.reader)
            if status != expect:
                raise DialError(f"{status} {reason}", status)
        except OSError as error:
            connection.abort()
            raise self._failure(error) from None
        except BaseException:
            connection.abort()
            raise
        return connection, theirs

    async def get(self, url: str, path: str) -> Answer:
        """Send a GET request to a peer, and return the response. Use `asyncio.timeout` to limit the wait.

        Raises:
            DialError: The peer is unreachable, or the response status is not 200.
        """
        return await self._fetch(url, "GET", path, {})

    async def post(self, url: str, path: str) -> Answer:
        """Send a POST request without a body, and return the response. Fails like `get`."""
        return await self._fetch(url, "POST", path, {"Content-Length": "0"})

    async def _fetch(self, url: str, method: str, path: str, headers: Mapping[str, str]) -> Answer:
        connection = await self._open(url)
        try:
            begun = perf_counter()
            connection.writer.write(_head(url, method, path, {**headers, "Connection": "close"}))
            answer = await _read_answer(connection.reader)
            answer.seconds = perf_counter() - begun
            return answer
        except OSError as error:
            raise self._failure(error) from None
        finally:
            connection.abort()

    async def _open(self, url: str) -> Connection:
        tls = self._tls
        try:
            parts = urlsplit(url)
            is_tls = parts.scheme in ("https", "unixs")
            if is_tls and tls is None:
                raise DialError("https peer URL, but no TLS configured")
            if self._requires_tls and not is_tls:
                raise DialError("the peer URL has no TLS, which --peer-require-tls forbids")
            options: dict[str, Any] = {"limit": MAX_HEAD_BYTES}
            host = host_of(parts) or "localhost"
            if tls and is_tls:
                options |= {"ssl": tls.dialling(), "server_hostname": certified_host(host)}
            async with asyncio.timeout(OPEN_SECONDS):
                if parts.scheme in ("unix", "unixs"):
                    path = unquote(parts.netloc + parts.path)
                    connection = Connection(*await asyncio.open_unix_connection(path, **options))
                else:
                    connection = Connection(*await self._connect(host, parts.port, **options))
                    tune(connection.writer.get_extra_info("socket"))
        except (OSError, ValueError) as error:
            raise self._failure(error) from None
        reason = tls.check_server(connection.writer.get_extra_info("ssl_object")) if tls and is_tls else None
        if reason is not None:
            connection.abort()
            raise DialError(reason)
        return connection

    def _failure(self, error: Exception) -> DialError:
        if self._tls is not None and isinstance(error, ssl.SSLError):
            return DialError(self._tls.config.loader.describe(error))
        return DialError(describe(error), is_dns=isinstance(error, DnsError))


def dns_problem(url: str) -> str:
    """Why the addresses of the URL's host may be out of date, or ""."""
    try:
        return problem_with(host_of(urlsplit(url)))
    except ValueError:
        return ""


def _head(url: str, method: str, path: str, headers: Mapping[str, str]) -> bytes:
    lines = [f"{method} {path} HTTP/1.1", f"Host: {urlsplit(url).netloc}"]
    lines += [f"{name}: {value}" for name, value in headers.items()]
    return "\r\n".join([*lines, "", ""]).encode("latin-1")


async def read_head(reader: asyncio.StreamReader) -> tuple[int, str]:
    """Reads a response head. Returns its status and reason phrase. Raises DialError."""
    try:
        return (await _read_whole_head(reader))[:2]
    except OSError as error:
        raise DialError(describe(error)) from None


async def _read_whole_head(reader: asyncio.StreamReader) -> tuple[int, str, dict[str, str]]:
    try:
        first, *lines = (await reader.readuntil(b"\r\n\r\n")).decode("latin-1").split("\r\n")
        version, status, reason = first.split(" ", 2)
        if version != "HTTP/1.1" or len(status) != 3:
            raise ValueError(version)
        headers = {name.lower(): value.strip() for name, _, value in (line.partition(":") for line in lines if line)}
        return int(status), "".join(filter(str.isprintable, reason))[:200], headers
    except asyncio.IncompleteReadError:
        raise DialError("connection closed before an answer") from None
    except (ValueError, asyncio.LimitOverrunError):
        raise DialError("answer is not HTTP/1.1") from None


class Answer:
    """A whole HTTP response, as httptools reads it. Names of headers are in lower case. `seconds` is the time since the
    request was sent, without that for connecting."""

    def __init__(self) -> None:
        self.seconds = 0.0
        self.headers: dict[str, str] = {}
        self.body = bytearray()
        self.is_complete = False

    def on_header(self, name: bytes, value: bytes) -> None:
        self.headers[name.decode("latin-1").lower()] = value.decode("latin-1")

    def on_body(self, data: bytes) -> None:
        self.body += data

    def on_message_complete(self) -> None:
        self.is_complete = True


Ask = Callable[[str, str], Awaitable[Answer]]
"""Like `Dialler.get`: sends a GET request for a path to a peer URL. Raises DialError."""


async def _read_answer(reader: asyncio.StreamReader) -> Answer:
    answer = Answer()
    parser = httptools.HttpResponseParser(answer)
    try:
        while not answer.is_complete:
            data = await reader.read(MAX_HEAD_BYTES)
            if not data:
                raise DialError("connection closed before the end of the answer")
            parser.feed_data(data)
            if len(answer.body) > MAX_ANSWER_BYTES:
                raise DialError(f"answer larger than {MAX_ANSWER_BYTES} bytes")
    except (httptools.HttpParserError, httptools.HttpParserUpgrade):
        raise DialError("answer is not HTTP/1.1") from None
    if parser.get_status_code() != 200:
        raise DialError(f"status {parser.get_status_code()}", parser.get_status_code())
    return answer


def tune(sock: socket.socket) -> None:
    """Sends small frames without delay, and closes the connection if the other side stops acknowledging data."""
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    limit_unacknowledged_time(sock, DEAD_AFTER_MS)


def describe(error: BaseException) -> str:
    """A short description of the error, on one line."""
    if isinstance(error, TimeoutError) and not error.errno:
        return "no answer in time"
    text = error.strerror if isinstance(error, OSError) and error.strerror else str(error)
    return " ".join(text.split())[:200] or type(error).__name__
