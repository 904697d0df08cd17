"""The wait for a starting member's client URLs to appear in the member list.

A script that goes on as soon as a member is ready or healthy expects them there, because etcd serves no client before.
Publishing them needs a write, so a member with a full disk doesn't wait for it for ever."""

from __future__ import annotations

import asyncio
from typing import Final

from cluster.node import ClusterNode

WAIT_SECONDS: Final = 3.0
POLL_SECONDS: Final = 0.002


class Publication:
    def __init__(self, node: ClusterNode, client_urls: tuple[str, ...]) -> None:
        self._node = node
        self._urls = client_urls
        self._deadline: float | None = None

    async def wait(self) -> None:
        """Call it after a linearizable read. All calls share one deadline, so that only the first ones can be slow."""
        now = asyncio.get_running_loop().time
        if self._deadline is None:
            self._deadline = now() + WAIT_SECONDS
        while now() < self._deadline and not self._is_listed():  # noqa: ASYNC110  # it happens once, and briefly
            await asyncio.sleep(POLL_SECONDS)

    def _is_listed(self) -> bool:
        own = self._node.membership.get(self._node.status.member_id)
        return own is not None and own.client_urls == self._urls
