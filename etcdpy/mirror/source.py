"""Reads from the source. Nothing here writes."""

from __future__ import annotations

import os
from collections.abc import Collection
from typing import Final

from etcdpy.client import AsyncClient, EtcdError
from etcdpy.client.flow import Flow
from etcdpy.client.session import MEMBERS, Session
from etcdpy.mirror.tree import Reading, Tree, read
from etcdpy.mirror.writing import for_each

CONNECT_SECONDS: Final = 5.0
LOOK_SECONDS: Final = 2.0
SINGLE_LOOKS: Final = 16
"""More keys are read together with their directory. With authentication, etcd needs 50 ms to check a password, for each
request."""


def cluster_id(session: Session) -> Flow[str]:
    """Raises EtcdError if no member of a cluster with the v2 API answers."""
    answer = yield from session.ask(MEMBERS, CONNECT_SECONDS)
    if answer.status != 200 or not answer.cluster_id:
        urls = ",".join(one.url for one in session.endpoints.known)
        raise EtcdError(f"{urls} does not answer as etcd's v2 API does (etcd 3.4 and 3.5 need --enable-v2)")
    return answer.cluster_id.decode()


async def read_tree(client: AsyncClient, root: str) -> Reading:
    return await client.run(read(client.session, root))


async def look(client: AsyncClient, keys: Collection[str]) -> Tree:
    """Reads these keys, and directories with their contents. Raises Unavailable."""
    found: Tree = {}

    async def look_at(key: str) -> None:
        found.update((await client.run(read(client.session, key, LOOK_SECONDS))).tree)

    await for_each([os.path.commonpath(keys)] if len(keys) > SINGLE_LOOKS else keys, look_at)
    return found
