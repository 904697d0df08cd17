"""SkyDNS records below a label that begins with `_`, such as `/skydns/internal/services/_tcp/_http/1`.

The store hides such keys from lists and watches of the directories above them, so they can't be followed. SkyDNS reads
the store for each query. Here, a query for such a name causes a read, unless the last one is recent."""

from __future__ import annotations

import asyncio
from itertools import takewhile
from typing import Final

from etcdpy.client.aio.client import AsyncClient
from etcdpy.client.errors import EtcdError, KeyNotFound, NotADirectory, PermissionDenied
from etcdpy.client.values import Node
from etcdpy.registry.copy import Directory, Encode
from etcdpy.registry.dns.wire import encode_name, labels_of
from etcdpy.registry.dns.zone import WILDCARDS, Zone
from etcdpy.registry.formats import skydns_directory
from etcdpy.registry.loading import load
from etcdpy.registry.reading import read_files

FRESH_SECONDS: Final = 1.0
"""The time for which a read answers all queries about its directory."""

REGISTERED_SECONDS: Final = 5.0
"""The same if there is no such directory, and the name is that of a registered service. These are asked for often."""

READ_SECONDS: Final = 1.0
READS: Final = 200
"""The largest number of recent reads. So queries for random names can't overload the store."""


class HiddenRecords:
    def __init__(self, etcd: AsyncClient, zone: Zone, domain: str, encode: Encode) -> None:
        self._etcd = etcd
        self._zone = zone
        self._root = skydns_directory(domain)
        self._depth = len(labels_of(encode_name(domain)))
        self._encode = encode
        self._found: dict[str, Directory] = {}
        """The hidden keys that existed at their last read."""
        self._reads: dict[str, tuple[asyncio.Task[None], set[bytes]]] = {}
        """The running and the recent reads, each with the names that were asked for since."""
        self._is_store_away = False

    def refresh(self, name: bytes) -> asyncio.Task[None] | None:
        """Starts a read for the name if one is due. Returns the read if the answer should wait for it. Registered
        services have names such as `_web._tcp`, too. These never wait, and nothing waits while the store is away."""
        key = self._hidden_key(name)
        is_known = name in self._zone.names
        if key is None or (key not in self._reads and len(self._reads) >= READS and key not in self._found):
            return None
        if key not in self._reads:
            self._reads[key] = asyncio.create_task(self._read(key, is_known)), set()
        read, names = self._reads[key]
        if is_known or not read.done():
            names.add(name)
        if read.done() or self._is_store_away or (is_known and key not in self._found):
            return None
        return read

    def _hidden_key(self, name: bytes) -> str | None:
        """The key of the name, up to its last hidden part. As in SkyDNS, a wildcard finds no hidden keys."""
        if b"_" not in name or not self._zone.contains(name):
            return None
        labels = [*takewhile(lambda label: label not in WILDCARDS, reversed(labels_of(name)[: -self._depth]))]
        while labels and not labels[-1].startswith(b"_"):
            labels.pop()
        if not labels or any(b"/" in label or not label.strip(b".") for label in labels):
            return None
        return "/".join([self._root, *(label.decode(errors="replace") for label in labels)])

    async def _read(self, key: str, is_known: bool) -> None:
        try:
            async with asyncio.timeout(READ_SECONDS):
                node = await self._files(key)
        except (EtcdError, TimeoutError):
            self._is_store_away = True
        else:
            self._is_store_away = False
            directory = self._found.pop(key, None) or Directory(self._root, self._encode)
            directory.replace(key, node)
            if node and node.nodes:
                self._found[key] = directory
            await load(directory, self._zone)
        finally:
            seconds = REGISTERED_SECONDS if is_known and key not in self._found else FRESH_SECONDS
            asyncio.get_running_loop().call_later(seconds, self._expire, key)

    async def _files(self, key: str) -> Node | None:
        try:
            return await self._etcd.run(read_files(self._etcd.session, key))
        except (KeyNotFound, NotADirectory, PermissionDenied):
            return None

    def _expire(self, key: str) -> None:
        """A query with a kept answer doesn't come here. So these answers must go."""
        for name in self._reads.pop(key)[1]:
            self._zone.forget_answers(name)
