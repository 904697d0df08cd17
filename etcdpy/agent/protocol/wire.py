"""Calls between agents, and from a command to its agent. A connection has one request and one response. Each is a JSON
object with its length in front.

Any container can reach the agent's port. So the size and the time of a request, and the number of connections, are
limited before the caller is known. A removed host still has its certificate, so only a member's host may send more.
"""

from __future__ import annotations

import asyncio
import json
import logging
import socket
import ssl
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any, Final, TypeAlias

from cryptography import x509

from etcdpy.agent.addresses import AGENT_PORT
from etcdpy.agent.errors import AgentError, Duplicate, Removed, Unreachable
from etcdpy.agent.trust.credentials import ROOT
from etcdpy.base.files import descriptor
from etcdpy.base.golang.openssl import describe
from etcdpy.base.moved import logger_name
from etcdpy.base.names import aio
from etcdpy.base.pki import certificates
from etcdpy.base.pki.files import FILE_MODE
from etcdpy.client import EtcdError
from etcdpy.registry.instance import with_port

log = logging.getLogger(logger_name(__name__))

Message: TypeAlias = dict[str, Any]
Handler: TypeAlias = Callable[[Message, x509.Certificate | None], Awaitable[Message]]
"""Gets the request, and the caller's verified certificate if it has shown one."""

STRANGER_BYTES: Final = 16 << 10
TRUSTED_BYTES: Final = 8 << 20
"""Enough for the roster of 50,000 hosts."""
TRANSFER_SECONDS: Final = 10.0
CONNECTIONS: Final = 128
CONNECTIONS_OF_ADDRESS: Final = 32
RETRY_SECONDS: Final = 0.5


async def call(host: str, tls: ssl.SSLContext, request: Message, seconds: float) -> Message:
    """Raises Unreachable, and the AgentError of the other side. What an unverified server says is never shown."""
    is_verified = tls.verify_mode == ssl.CERT_REQUIRED
    try:
        lookup = await aio.resolve(host, seconds)
        connection = await aio.connect(lookup, AGENT_PORT, min(seconds, TRANSFER_SECONDS))
        async with asyncio.timeout(seconds):
            streams = await asyncio.open_connection(sock=connection, ssl=tls, server_hostname="")
            response = await _ask(*streams, request, TRUSTED_BYTES if is_verified else STRANGER_BYTES)
    except (OSError, EOFError, ValueError) as error:
        raise Unreachable(f"no agent responds at {with_port(host, AGENT_PORT)}: {_reason(error)}") from None
    return _unless_refusal(response) if is_verified else response


def _reason(error: Exception) -> str:
    if isinstance(error, EOFError):
        return "the connection was closed"
    return describe(error) or "timeout"


async def call_local(path: Path, request: Message) -> Message:
    """Raises Unreachable if no agent is running."""
    try:
        with _short(path) as short:
            streams = await asyncio.open_unix_connection(short)
    except (FileNotFoundError, ConnectionRefusedError):
        raise Unreachable(f"no agent is running in {path.parent}. Start it, or give its --dir") from None
    try:
        return _unless_refusal(await _ask(*streams, request, TRUSTED_BYTES))
    except (OSError, EOFError):
        raise AgentError("the agent exited during the command. See its log, and repeat the command") from None


async def _ask(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, request: Message, limit: int) -> Message:
    try:
        writer.write(_encoded(request))
        return await _read(reader, limit)
    finally:
        writer.transport.abort()


def _unless_refusal(response: Message) -> Message:
    if "error" in response:
        kind = Removed if response.get("removed") else Duplicate if response.get("duplicate") else AgentError
        raise kind(response["error"])
    return response


def _encoded(message: Message) -> bytes:
    text = json.dumps(message).encode()
    return len(text).to_bytes(4) + text


async def _read(reader: asyncio.StreamReader, limit: int) -> Message:
    length = int.from_bytes(await reader.readexactly(4))
    try:
        message = json.loads(await reader.readexactly(length)) if length <= limit else None
    except RecursionError:
        message = None
    if not isinstance(message, dict):
        raise ValueError("it speaks another protocol")
    return message


@contextmanager
def _short(path: Path) -> Iterator[str]:
    """The path of a Unix socket may have only 107 bytes."""
    with descriptor(path.parent) as folder:
        yield f"/proc/self/fd/{folder}/{path.name}"


@contextmanager
def local_socket(path: Path) -> Iterator[socket.socket]:
    """Only its owner can connect."""
    path.unlink(missing_ok=True)
    with socket.socket(socket.AF_UNIX) as listening:
        with _short(path) as short:
            listening.bind(short)
        try:
            path.chmod(FILE_MODE)
            listening.listen()
            yield listening
        finally:
            path.unlink(missing_ok=True)


class Server:
    def __init__(
        self, handler: Handler, tls: ssl.SSLContext | None = None, has_member: Callable[[str], bool] = lambda _: False
    ) -> None:
        """An address that `has_member` is served while others fill the port: it may bring the news of their removal."""
        self._handler = handler
        self._tls = tls
        self._has_member = has_member
        self._calls: set[asyncio.Task[None]] = set()
        self._callers: Counter[str] = Counter()

    async def serve(self, listening: socket.socket) -> None:
        """Never ends."""
        listening.setblocking(False)
        try:
            while True:
                await self._accept(listening)
        finally:
            for task in self._calls:
                task.cancel()
            await self.drain()

    async def drain(self) -> None:
        """Waits for the calls that have begun."""
        await asyncio.gather(*self._calls, return_exceptions=True)

    async def _accept(self, listening: socket.socket) -> None:
        """asyncio's `sock_accept` loses the connection if it is cancelled at the wrong moment."""
        loop, is_readable = asyncio.get_running_loop(), asyncio.Event()
        loop.add_reader(listening, is_readable.set)
        try:
            await is_readable.wait()
        finally:
            loop.remove_reader(listening)
        try:
            connection, remote = listening.accept()
        except OSError:  # there is no descriptor left
            await asyncio.sleep(RETRY_SECONDS)
            return
        caller = remote[0] if remote else ""
        is_full = len(self._calls) >= CONNECTIONS and not self._has_member(caller)
        if is_full or self._callers[caller] >= CONNECTIONS_OF_ADDRESS:
            connection.close()
        else:
            self._callers[caller] += 1
            self._calls.add(task := asyncio.create_task(self._serve(connection)))
            task.add_done_callback(partial(self._forget, caller))
        await asyncio.sleep(0)  # the task owns the connection before anything can cancel it

    def _forget(self, caller: str, task: asyncio.Task[None]) -> None:
        self._calls.discard(task)
        self._callers -= Counter([caller])

    async def _serve(self, connection: socket.socket) -> None:
        reader, transport = asyncio.StreamReader(), None
        protocol = partial(asyncio.StreamReaderProtocol, reader)
        try:
            with suppress(OSError, EOFError, ValueError):  # the caller has gone, or speaks another protocol
                async with asyncio.timeout(TRANSFER_SECONDS):
                    loop = asyncio.get_running_loop()
                    transport, _ = await loop.connect_accepted_socket(protocol, connection, ssl=self._tls)
                    caller = _certificate_of(transport)
                    is_root = caller is not None and certificates.describe(caller).common_name == ROOT
                    request = await _read(reader, TRUSTED_BYTES if is_root else STRANGER_BYTES)
                transport.write(await self._respond(request, caller))
                async with asyncio.timeout(TRANSFER_SECONDS):
                    await reader.read(1)  # the caller closes when it has the response
        finally:
            if transport is not None:
                transport.abort()

    async def _respond(self, request: Message, caller: x509.Certificate | None) -> bytes:
        try:
            return _encoded(await self._handler(request, caller))
        except AgentError as error:
            kind = {"removed": isinstance(error, Removed), "duplicate": isinstance(error, Duplicate)}
            return _encoded({"error": str(error), **kind})
        except EtcdError as error:
            text = f"the cluster has failed: {error}. See `etcdpyctl agent status`, and try again"
        except (OSError, certificates.PkiError) as error:
            log.warning("a request has failed: %s", error)
            text = f"the agent has failed: {error}. See its log"
        except Exception:  # a bug. Its message may contain a secret, so the caller doesn't get it
            log.exception("internal error in the call %.40r", request.get("call"))
            text = "the agent has failed: internal error. See its log"
        return _encoded({"error": text})


def _certificate_of(transport: asyncio.BaseTransport) -> x509.Certificate | None:
    tls = transport.get_extra_info("ssl_object")
    shown = tls and tls.getpeercert(binary_form=True)
    return x509.load_der_x509_certificate(shown) if shown else None
