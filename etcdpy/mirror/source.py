"""Reads from the source. Nothing here writes."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection
from typing import Final

from etcdpy.client import AsyncClient, EtcdError
from etcdpy.client.flow import Flow
from etcdpy.client.session import MEMBERS, Session
from etcdpy.mirror.tree import Reading, Tree, is_within, parents, read
from etcdpy.mirror.writing import for_each

CONNECT_SECONDS: Final = 5.0
LOOK_SECONDS: Final = 2.0
SINGLE_LOOKS: Final = 16
"""This number of keys is read at the same time. More are read together with their directory, if it is small. With
authentication, etcd needs 50 ms to check a password, for each request."""

MOST_READ_PER_WANTED: Final = 4


class Sizes:
    """The largest number of keys that each directory of the source was seen to have."""

    def __init__(self) -> None:
        self._below: Counter[str] = Counter()

    def count(self, tree: Tree) -> None:
        """The tree may have only a part of a directory."""
        self._below |= _count_below(tree)

    def cover(self, keys: Collection[str], root: str) -> set[str]:
        """What to read for these keys: each key itself, or a directory within `root` in which many keys are wanted
        and few are not. So the cost doesn't grow with other keys."""
        whole = {
            directory
            for directory, wanted in _count_below(keys).items()
            if wanted > SINGLE_LOOKS
            and self._below[directory] <= MOST_READ_PER_WANTED * wanted
            and is_within(directory, root)
        }
        return {min(whole.intersection(("/", *parents(key))), key=len, default=key) for key in keys}


def _count_below(keys: Collection[str]) -> Counter[str]:
    counts = Counter({"/": len(keys)})
    for directory, count in Counter(key.rpartition("/")[0] for key in keys).items():
        for above in parents(f"{directory}/"):
            counts[above] += count
    return counts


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

    await for_each(keys, look_at, SINGLE_LOOKS)
    return found
