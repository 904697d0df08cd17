"""Asks other DNS servers about names outside the domain.

Each query has a random id and a port of its own, so a forger of answers would have to guess both (RFC 5452)."""

from __future__ import annotations

import asyncio
import secrets
import socket
import struct
from collections import deque
from collections.abc import Awaitable, Callable, Iterable
from typing import Final

import dns.exception
import dns.message
import dns.rcode

from etcdpy.registry.dns.address import Address
from etcdpy.registry.dns.answer import Answer
from etcdpy.registry.dns.query import (
    FORMERR,
    IS_AUTHORITATIVE,
    IS_RESPONSE,
    IS_TRUNCATED,
    NOERROR,
    NOTHING,
    NOTIMP,
    NXDOMAIN,
    RECURSION_AVAILABLE,
    RECURSION_DESIRED,
    REFUSED,
    SERVFAIL,
    Query,
)
from etcdpy.registry.dns.responder import Outside
from etcdpy.registry.dns.wire import CNAME, HEADER_BYTES, IN, TCP_BYTES, record

ATTEMPTS: Final = 3
ATTEMPT_SECONDS: Final = 1.5
"""After this time, the next attempt begins, and the earlier ones go on waiting. Clients usually wait 5 seconds, which
is enough for all attempts."""

FAILURES: Final = (FORMERR, SERVFAIL, NOTIMP, REFUSED)
"""These codes tell something about a server, and nothing about the name. So the next server is asked."""

PENDING: Final = 1_000
"""The largest number of clients that wait at the same time."""


class Forwarder:
    def __init__(self, servers: Iterable[Address]) -> None:
        """`servers` is read again for each question, because the host's own ones change."""
        self._configured = servers
        self._servers: list[Address] = []
        """A server that doesn't answer moves to the end."""
        self._clients: set[asyncio.Task[None]] = set()
        self._questions: dict[tuple[bytes, bool], asyncio.Task[bytes | None]] = {}
        """Clients with the same question share its answer. So a query can't go round in circles between two servers."""

    def forward(self, outside: Outside, limit: int, send: Callable[[bytes], None]) -> None:
        if len(self._clients) >= PENDING:
            send(outside.query.respond(NOTHING, SERVFAIL, RECURSION_AVAILABLE, limit))
            return
        task = asyncio.create_task(self._forward(outside, limit, send))
        self._clients.add(task)
        task.add_done_callback(self._clients.discard)

    async def _forward(self, outside: Outside, limit: int, send: Callable[[bytes], None]) -> None:
        query, alias, fallback = outside
        send(await (self._complete(query, alias, limit) if alias else self._relay(query, fallback, limit)))

    async def _relay(self, query: Query, fallback: Answer | None, limit: int) -> bytes:
        """The answer of another server, with all its records and flags."""
        found = await self._ask(query.packet, query.end, with_tcp=limit == TCP_BYTES)
        if found is None:
            return query.respond(NOTHING, SERVFAIL, RECURSION_AVAILABLE, limit)
        if fallback and found[3] & 0xF == NXDOMAIN:
            return query.respond(fallback, NOERROR, RECURSION_AVAILABLE, limit)
        if found[4:6] == bytes(2):  # clients ignore a response without their question
            return query.respond(NOTHING, found[3] & 0xF, RECURSION_AVAILABLE, limit)
        if len(found) > query.limit(limit):
            return query.respond(NOTHING, NOERROR, RECURSION_AVAILABLE | IS_TRUNCATED, limit)
        return query.packet[:2] + found[2:]

    async def _complete(self, query: Query, alias: Answer, limit: int) -> bytes:
        """Adds the addresses of a host outside the domain, because many clients don't ask for them separately."""
        question = alias.beyond + struct.pack(">HH", query.kind, IN)
        packet = struct.pack(">6H", 0, RECURSION_DESIRED, 1, 0, 0, 0) + question
        found = await self._ask(packet, len(packet), with_tcp=False)
        if found and int.from_bytes(found[2:4]) & IS_TRUNCATED:
            found = await self._ask(packet, len(packet), with_tcp=True)
        code, answer = _joined(alias, found, query.kind)
        flags = RECURSION_AVAILABLE | (IS_AUTHORITATIVE if alias.owner and code == NOERROR else 0)
        return query.respond(answer, code, flags, limit)

    async def _ask(self, packet: bytes, end: int, *, with_tcp: bool) -> bytes | None:
        """`end` is the end of the question. Returns None if no server answered."""
        question = packet[2:], with_tcp
        task = self._questions.get(question)
        if task is None:
            task = self._questions[question] = asyncio.create_task(self._ask_servers(packet, end, with_tcp=with_tcp))
            task.add_done_callback(lambda _: self._questions.pop(question))
        return await task

    async def _ask_servers(self, packet: bytes, end: int, *, with_tcp: bool) -> bytes | None:
        ask = _ask_with_tcp if with_tcp else _ask_with_udp
        if (configured := list(self._configured)) and {*configured} != {*self._servers}:
            self._servers = configured
        servers, found = deque(self._servers), None
        attempts = max(ATTEMPTS, len(servers))
        running: dict[asyncio.Task[bytes | None], Address] = {}
        try:
            async with asyncio.timeout(attempts * ATTEMPT_SECONDS):
                while running or (attempts and servers):
                    if attempts and servers:
                        attempts -= 1
                        asking = ask(servers[0], secrets.token_bytes(2) + packet[2:], end)
                        running[asyncio.create_task(_unless_failed(asking))] = servers[0]
                        servers.rotate(-1)
                    for server, found in await self._answers(running):
                        if found[3] & 0xF not in FAILURES:
                            return found
                        servers = deque(other for other in servers if other != server)
        except TimeoutError:
            pass
        finally:
            for attempt in running:
                attempt.cancel()
        return found

    async def _answers(self, running: dict[asyncio.Task[bytes | None], Address]) -> list[tuple[Address, bytes]]:
        """Waits until an attempt ends, or until it is time for the next one. Removes the ended ones from `running`."""
        done, _ = await asyncio.wait(running, timeout=ATTEMPT_SECONDS, return_when=asyncio.FIRST_COMPLETED)
        ended = [(running.pop(attempt), attempt.result()) for attempt in done]
        silent = [server for server, answer in ended if answer is None] if done else [*running.values()]
        self._servers.sort(key=silent.__contains__)
        return [(server, answer) for server, answer in ended if answer is not None]


async def _unless_failed(asking: Awaitable[bytes]) -> bytes | None:
    try:
        return await asking
    except (OSError, EOFError):
        return None


async def _ask_with_udp(server: Address, packet: bytes, end: int) -> bytes:
    loop = asyncio.get_running_loop()
    with socket.socket(server.family, socket.SOCK_DGRAM) as port:
        port.setblocking(False)
        port.connect(server.for_socket)  # the kernel chooses a random port, and drops packets from other servers
        await loop.sock_sendall(port, packet)
        while True:
            found = await loop.sock_recv(port, TCP_BYTES)
            if _is_answer(found, packet, end):
                return found


async def _ask_with_tcp(server: Address, packet: bytes, end: int) -> bytes:
    reader, writer = await asyncio.open_connection(*server)
    try:
        writer.write(len(packet).to_bytes(2) + packet)
        found = await reader.readexactly(int.from_bytes(await reader.readexactly(2)))
    finally:
        writer.close()
    if not _is_answer(found, packet, end):
        raise OSError(f"{server} answered another question")
    return found


def _is_answer(found: bytes, packet: bytes, end: int) -> bool:
    if len(found) < HEADER_BYTES or found[:2] != packet[:2] or not int.from_bytes(found[2:4]) & IS_RESPONSE:
        return False
    if found[4:6] == bytes(2):  # a server that doesn't understand a query may not repeat its question
        return found[3] & 0xF in FAILURES
    return found[4:6] == packet[4:6] and found[HEADER_BYTES:end].lower() == packet[HEADER_BYTES:end].lower()


def _joined(alias: Answer, found: bytes | None, asked: int) -> tuple[int, Answer]:
    """The code and the records of a response with the alias and the records that another server has found."""
    try:
        message = dns.message.from_wire(found or b"")
    except dns.exception.DNSException:
        return SERVFAIL, NOTHING
    if message.rcode() not in (dns.rcode.NOERROR, dns.rcode.NXDOMAIN):
        return SERVFAIL, NOTHING
    if alias.owner:  # this name exists, also if its host doesn't
        ttl = min([alias.ttl, *(rrset.ttl for rrset in message.answer)])
        addresses = [one for rrset in message.answer if rrset.rdtype == asked for one in rrset]
        own = [alias.owner + record(asked, ttl, one.to_wire() or b"") for one in addresses]
        return NOERROR, Answer(own, chain=alias.chain, authority=() if own else alias.authority)
    records = [
        (one.rdtype, (rrset.name.to_wire() or b"") + record(one.rdtype, rrset.ttl, one.to_wire() or b""))
        for rrset in message.answer
        for one in rrset
    ]
    chain = [*alias.chain, *(one for kind, one in records if kind == CNAME)]
    answer = Answer([one for kind, one in records if kind != CNAME], chain=chain)
    return (NOERROR if message.rcode() == dns.rcode.NOERROR else NXDOMAIN), answer
