"""How long another client waits while a member works on a large request of the v3 API.

The other client writes one key to the leader, again and again. Its longest write shows a stall, and the terms in its
responses show elections. The large requests go to the leader, too, as JSON. Their responses are read, but not parsed.
"""

from __future__ import annotations

import contextlib
import http.client
import json
import math
import threading
import time
from base64 import b64encode
from collections.abc import Callable, Generator, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from .address import HOST, Address
from .errors import BenchError
from .loader import load
from .requests import V3_KEYS_AT_ONCE, v3_put_many
from .scale import Scale
from .servers import Product, plan, run

Figures = Generator[tuple[str, float], None, None]

WORK = {
    "limits": "100 ranges with limit 1 in a transaction",
    "txn_range": "a range of a tenth of the keys in a transaction",
    "old_revision": "a range with limit 1 at an old revision",
    "filtered": "20,000 keys are deleted under 1,000 watches without deletions",
    "values": "a range of 60 values of 1 MiB",
    "prev_kv": "60 values of 1 MiB are deleted under 8 watches with prev_kv",
    "lease_keys": "128 puts by a user on a lease with 10,000 keys",
    "leases": "a new leader expires many leases",
}
"""The figure `stall.NAME.ms` of each one must stay below 100. `stall.deletion.ms` is one command, which is longer."""

_PAUSE_SECONDS = 0.005
_AFTER_SECONDS = 0.3
_TIMEOUT_SECONDS = 60.0
_MIB = 2**20


def stalls(product: Product, directory: Path, scale: Scale) -> Figures:
    """Large reads and deletions."""
    with run(plan(product, directory)) as cluster:
        client = _Client(cluster.leader().address)
        other = _OtherClient(client)
        yield from _many_keys(client, other, scale.most_stored)
        yield from _large_values(client, other)
        yield from _lease_with_keys(client, other)
        yield "stall.elections.count", len(other.terms) - 1


def lease_stalls(product: Product, directory: Path, scale: Scale) -> Figures:
    """Many leases reach their deadlines just after a change of the leader."""
    leases = scale.most_stored // 10
    with run(plan(product, directory)) as cluster:
        old, new = _Client(cluster.leader().address), _Client(cluster.follower().address)
        rate = load(old.address, 0, leases // 10, lambda authority, _: _grant(authority, 3600))
        deadline = time.monotonic() + 1.3 * leases / rate + 3
        load(old.address, 0, leases, lambda authority, _: _grant(authority, math.ceil(deadline - time.monotonic())))
        time.sleep(max(0.0, deadline - time.monotonic() - 1))
        old.ask("maintenance/transfer-leadership", targetID=new.ask("maintenance/status")["header"]["member_id"])
        yield _OtherClient(new).during("leases", lambda: time.sleep(min(20.0, leases / rate + 5)))


def _many_keys(client: _Client, other: _OtherClient, keys: int) -> Figures:
    load(client.address, 0, keys // V3_KEYS_AT_ONCE, v3_put_many)
    everything, tenth, fifth = (_numbered(0, keys // part) for part in (1, 10, 5))
    few = _numbered(keys - min(20_000, keys // 2), keys)
    firsts = [{"request_range": {**_numbered(0, 5000), "limit": 1}}] * 100
    yield other.during("limits", lambda: client.send("kv/txn", success=firsts))
    yield other.during("txn_range", lambda: client.send("kv/txn", success=[{"request_range": tenth}]))
    yield other.during("old_revision", lambda: client.send("kv/range", **everything, limit=1, revision=3))
    with client.watches(1000, **few, filters=["NODELETE"]):
        yield other.during("filtered", lambda: client.send("kv/deleterange", **few))
    with client.watches(5, **fifth) as watches:
        yield other.during("deletion", lambda: _delete_under(client, watches, fifth))


def _large_values(client: _Client, other: _OtherClient) -> Figures:
    large = _span("large/", "large0")
    for number in range(60):
        client.send("kv/put", key=_base64(f"large/{number}"), value=_base64("x" * _MIB))
    yield other.during("values", lambda: client.send("kv/range", **large))
    with client.watches(8, **large, prev_kv=True) as watches:
        yield other.during("prev_kv", lambda: _delete_under(client, watches, large))


def _lease_with_keys(client: _Client, other: _OtherClient) -> Figures:
    """Enables authentication."""
    lease = client.ask("lease/grant", TTL=3600)["ID"]
    puts = [{"request_put": {"key": _base64(f"other/{number}"), "lease": lease}} for number in range(10_000)]
    for first in range(0, len(puts), 100):
        client.send("kv/txn", success=puts[first : first + 100])
    client.send("auth/role/add", name="app")
    client.send("auth/role/grant", name="app", perm={"permType": "WRITE", **_span("other", "other0")})
    for name in ("root", "app"):
        client.send("auth/user/add", name=name, password=name)
        client.send("auth/user/grant", user=name, role=name)
    client.send("auth/enable")
    client.token = client.ask("auth/authenticate", name="app", password="app")["token"]
    yield other.during("lease_keys", lambda: client.send("kv/txn", success=puts[:128]))


def _delete_under(client: _Client, watches: list[http.client.HTTPResponse], span: dict[str, str]) -> None:
    """Returns when each watch has got the events."""
    with ThreadPoolExecutor(len(watches)) as threads:
        readers = [threads.submit(_skip_events, watch) for watch in watches]
        client.send("kv/deleterange", **span)
        for reader in readers:
            reader.result()


def _skip_events(watch: http.client.HTTPResponse) -> None:
    piece = watch.read1(_MIB)
    if b'"events"' not in piece:
        raise BenchError(f"a watch got no events: {piece[:200]!r}")
    while not piece.endswith(b"\n"):
        if not (piece := watch.read1(_MIB)):
            raise BenchError("a watch has ended within its events")


class _Client:
    """Uses a new connection for each request. Raises BenchError if one is refused."""

    def __init__(self, address: Address) -> None:
        self.address = address
        self.token = ""

    def ask(self, path: str, **fields: Any) -> Any:
        with self._post(path, fields) as response:
            return json.loads(response.read())

    def send(self, path: str, **fields: Any) -> None:
        with self._post(path, fields) as response:
            while response.read1(_MIB):
                pass

    @contextlib.contextmanager
    def watches(self, count: int, **fields: Any) -> Iterator[list[http.client.HTTPResponse]]:
        with contextlib.ExitStack() as stack:
            watches = [stack.enter_context(self._post("watch", {"create_request": fields})) for _ in range(count)]
            if not all(b'"created":true' in watch.readline() for watch in watches):
                raise BenchError("a watch was not created")
            yield watches

    @contextlib.contextmanager
    def _post(self, path: str, fields: Any) -> Iterator[http.client.HTTPResponse]:
        with contextlib.closing(http.client.HTTPConnection(HOST, self.address.port, _TIMEOUT_SECONDS)) as connection:
            headers = {"Authorization": self.token} if self.token else {}
            connection.request("POST", f"/v3/{path}", json.dumps(fields).encode(), headers)
            response = connection.getresponse()
            if response.status != 200:
                raise BenchError(f"{path} was answered with {response.status}: {response.read(200)!r}")
            yield response


class _OtherClient:
    def __init__(self, client: _Client) -> None:
        self.terms: set[str] = set()
        self._client = client

    def during(self, name: str, work: Callable[[], None]) -> tuple[str, float]:
        """The figure with the longest write, in milliseconds."""
        ended = threading.Event()
        with ThreadPoolExecutor(1) as threads:
            longest = threads.submit(self._write_until, ended)
            try:
                work()
                time.sleep(_AFTER_SECONDS)
            finally:
                ended.set()
            return f"stall.{name}.ms", longest.result() * 1e3

    def _write_until(self, ended: threading.Event) -> float:
        longest = 0.0
        while not ended.wait(_PAUSE_SECONDS):
            begun = time.perf_counter()
            self.terms.add(self._client.ask("kv/put", key=_base64("other"))["header"]["raft_term"])
            longest = max(longest, time.perf_counter() - begun)
        return longest


def _grant(authority: str, ttl: int) -> bytes:
    body = json.dumps({"TTL": ttl})
    return f"POST /v3/lease/grant HTTP/1.1\r\nHost: {authority}\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()


def _numbered(first: int, last: int) -> dict[str, str]:
    """A range of the keys of `v3_put_many`."""
    return _span(f"bench/{first:07d}", f"bench/{last:07d}")


def _span(key: str, end: str) -> dict[str, str]:
    return {"key": _base64(key), "range_end": _base64(end)}


def _base64(text: str) -> str:
    return b64encode(text.encode()).decode()
