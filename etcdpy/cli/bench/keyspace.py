"""The benchmark's temporary keys in each API.

No key may outlive the run, even if the process is killed or a write arrives after the cleanup. So all keys belong to
one owner with a TTL: a directory in v2, a lease in v3. Removing the owner deletes the keys and makes late writes fail.
"""

from __future__ import annotations

import math
import secrets
from collections.abc import Awaitable
from contextlib import suppress
from typing import Final

from etcdpy.cli.bench.result import Workload
from etcdpy.cli.clients import async_client_of, async_v3_client_of
from etcdpy.cli.etcdctl.connection import Target
from etcdpy.client import DirectoryNotEmpty, KeyExists, KeyNotFound, LeaseLost, PermissionDenied, UnknownOutcome
from etcdpy.client.aio.connections import REQUESTS_AT_ONCE
from etcdpy.client.errors import from_body
from etcdpy.client.http import FORM, Request
from etcdpy.client.keys import path_of

TTL_SECONDS: Final = 30
WRITERS_PER_CLIENT: Final = REQUESTS_AT_ONCE - 1
"""A client would queue further requests. One slot stays free for renewals."""


def _fresh_prefix(parent: str) -> str:
    return f"{parent.removesuffix('/')}/etcdpy-bench-{secrets.token_hex(8)}"


class V2Keyspace:
    def __init__(self, cluster: Target, workload: Workload) -> None:
        self.prefix = "/" + _fresh_prefix(workload.prefix).lstrip("/")
        try:
            self._path = path_of(self.prefix)
        except ValueError:
            raise ValueError(f"--prefix {workload.prefix!r}: a v2 path can't contain '.', '..' or '//'") from None
        self.clients = [async_client_of(cluster) for _ in range(0, workload.clients, WRITERS_PER_CLIENT)]
        self._duration = workload.duration
        self._created_parents: list[str] = []
        self._exists = False

    async def open(self) -> None:
        parent = ""
        for name in self.prefix.split("/")[1:-1]:
            parent += f"/{name}"
            with suppress(KeyExists, PermissionDenied):
                await self.clients[0].mkdir(parent)  # a TTL would also delete what others write there
                self._created_parents.append(parent)
        # etcd 3.5 can't refresh a directory, so the first TTL covers the whole run. Elsewhere, `renew` shortens it.
        await self.clients[0].mkdir(self.prefix, ttl=math.ceil(self._duration) + 2 * TTL_SECONDS)
        self._exists = True
        with suppress(UnknownOutcome):
            await self.renew()

    async def renew(self) -> None:
        await self.clients[0].refresh(self.prefix, TTL_SECONDS)

    async def create(self, key: int, value: str) -> None:
        """The key's own TTL covers a request that arrives after the cleanup. The first `write` clears it."""
        ttl = math.ceil(self._duration) + 2 * TTL_SECONDS
        await self.clients[key // WRITERS_PER_CLIENT].set(f"{self.prefix}/{key}", value, ttl=ttl)

    async def write(self, key: int, value: str) -> None:
        """Like `update`, without the CPU time for quoting the hexadecimal value and for decoding the response."""
        client = self.clients[key // WRITERS_PER_CLIENT]
        request = Request("PUT", f"{self._path}/{key}", f"value={value}&prevExist=true", FORM)
        answer = await client.run(client.session.ask(request))
        if answer.status != 200:
            raise from_body(answer.status, answer.json())

    async def read(self, key: int) -> str | None:
        with suppress(KeyNotFound):
            return (await self.clients[key // WRITERS_PER_CLIENT].get(f"{self.prefix}/{key}", quorum=True)).value
        return None

    async def remove(self) -> None:
        if self._exists:
            with suppress(KeyNotFound):
                await self.clients[0].delete(self.prefix, recursive=True)
        for parent in reversed(self._created_parents):
            with suppress(KeyNotFound, DirectoryNotEmpty):
                await self.clients[0].delete(parent, dir=True)


class V3Keyspace:
    def __init__(self, cluster: Target, workload: Workload) -> None:
        self.prefix = _fresh_prefix(workload.prefix)
        self.clients = [
            async_v3_client_of(cluster, waits=False) for _ in range(0, workload.clients, WRITERS_PER_CLIENT)
        ]
        self._lease = 0

    async def open(self) -> None:
        self._lease = await self.clients[0].leases.grant(TTL_SECONDS)

    async def renew(self) -> None:
        await self.clients[0].leases.renew(self._lease)

    def write(self, key: int, value: str) -> Awaitable[object]:
        return self.clients[key // WRITERS_PER_CLIENT].put(f"{self.prefix}/{key}", value, lease=self._lease)

    create = write

    async def read(self, key: int) -> str | None:
        item = await self.clients[key // WRITERS_PER_CLIENT].get(f"{self.prefix}/{key}")
        return None if item is None else item.value.decode(errors="replace")

    async def remove(self) -> None:
        if self._lease:
            with suppress(LeaseLost):
                await self.clients[0].leases.revoke(self._lease)
