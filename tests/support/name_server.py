"""A DNS server for tests, which fails on demand and counts the queries. It runs in a thread, and speaks UDP.

with NameServer(address) as dns:
    dns.set("m1.etcd.test", "198.18.0.2", "2001:db8::2")    # again with other addresses: a wrong or a moved name
    dns.set_service("_etcd-server._tcp.etcd.test", ("m1.etcd.test", 2380))
    dns.silence("m1.etcd.test")                             # without names: all names
    eventually(lambda: dns.queries("m1.etcd.test") >= 3, "retries")
    dns.heal()
"""

from __future__ import annotations

import asyncio
import socket
import threading
from collections import Counter
from typing import Final, NamedTuple, Self

import dns.exception
import dns.flags
import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset

ALL_NAMES: Final = "*"


class Behaviour(NamedTuple):
    delay: float | None = 0.0
    """Seconds until the answer. With None, there is no answer."""
    error: dns.rcode.Rcode | None = None


class NameServer(asyncio.DatagramProtocol):
    """Names are in lower case, without the last dot. A name without records gets NXDOMAIN. All records have a TTL of 0.

    `slow`, `silence`, `fail`, `deny` and `heal` replace the behaviour for the given names, or for all names."""

    def __init__(self, address: str, port: int = 53) -> None:
        self._socket = socket.socket(type=socket.SOCK_DGRAM)
        self._socket.bind((address, port))
        self.address, self.port = self._socket.getsockname()
        self._records: dict[str, list[tuple[str, str]]] = {}
        self._behaviours = {ALL_NAMES: Behaviour()}
        self._queries: Counter[tuple[str, str, str]] = Counter()

    def __enter__(self) -> Self:
        self._loop = asyncio.new_event_loop()
        listening = self._loop.create_datagram_endpoint(lambda: self, sock=self._socket)
        self._thread = threading.Thread(target=self._loop.run_forever, name="name server", daemon=True)
        self._thread.start()
        self._transport, _ = asyncio.run_coroutine_threadsafe(listening, self._loop).result()
        return self

    def __exit__(self, *_: object) -> None:
        self._loop.call_soon_threadsafe(self._transport.abort)
        self._thread.join()
        self._loop.close()

    def set(self, name: str, *addresses: str) -> None:
        """Replaces the name's records with A and AAAA records."""
        self._records[name] = [("AAAA" if ":" in address else "A", address) for address in addresses]

    def set_service(self, name: str, *targets: tuple[str, int]) -> None:
        """Replaces the name's records with an SRV record for each host name and port."""
        self._records[name] = [("SRV", f"0 0 {port} {host}.") for host, port in targets]

    def remove(self, name: str) -> None:
        del self._records[name]

    def slow(self, seconds: float, *names: str) -> None:
        self._behave(Behaviour(delay=seconds), names)

    def silence(self, *names: str) -> None:
        self._behave(Behaviour(delay=None), names)

    def fail(self, *names: str) -> None:
        """Answers SERVFAIL."""
        self._behave(Behaviour(error=dns.rcode.SERVFAIL), names)

    def deny(self, *names: str) -> None:
        """Answers NXDOMAIN."""
        self._behave(Behaviour(error=dns.rcode.NXDOMAIN), names)

    def heal(self, *names: str) -> None:
        """Answers at once with the records."""
        self._behave(Behaviour(), names)

    def queries(self, name: str | None = None, *, kind: str = "A", client: str | None = None) -> int:
        """How many queries have arrived, also unanswered ones. `client` is the address of the host that asked."""
        return sum(
            count
            for (its_name, its_kind, its_client), count in dict(self._queries).items()
            if name in (None, its_name) and kind == its_kind and client in (None, its_client)
        )

    def _behave(self, behaviour: Behaviour, names: tuple[str, ...]) -> None:
        self._behaviours = self._behaviours | dict.fromkeys(names, behaviour) if names else {ALL_NAMES: behaviour}

    def connection_lost(self, exc: Exception | None) -> None:
        self._loop.stop()

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        try:
            query = dns.message.from_wire(data)
            [question] = query.question
        except (dns.exception.DNSException, ValueError):
            return
        name = question.name.to_text(omit_final_dot=True).lower()
        kind = dns.rdatatype.to_text(question.rdtype)
        behaviours, records = self._behaviours, self._records.get(name)
        delay, error = behaviours.get(name, behaviours[ALL_NAMES])
        self._queries[name, kind, addr[0]] += 1
        if delay is None:
            return
        answer = dns.message.make_response(query, recursion_available=True)
        answer.flags |= dns.flags.AA
        if error is not None or records is None:
            answer.set_rcode(error or dns.rcode.NXDOMAIN)
        elif values := [value for its_kind, value in records if its_kind == kind]:
            answer.answer.append(dns.rrset.from_text_list(question.name, 0, "IN", kind, values))
        self._loop.call_later(delay, self._transport.sendto, answer.to_wire(want_shuffle=False), addr)
