"""Finds out which members work right now. An open connection doesn't tell: a paused member keeps its connections.

Every release with `open_member` knows calls, and responds with None to an unknown topic. So `node.can_call` doesn't
matter in this folder, where the cluster's version is that of the user's program.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from contextlib import suppress
from functools import partial
from typing import Any, Final

from cluster.errors import ClusterError
from cluster.node import ClusterNode

RETRY_SECONDS: Final = 0.2
"""A call gets lost while a connection is being opened."""


async def roll_call(
    node: ClusterNode, topic: str, members: Collection[int], seconds: float, *, enough: int
) -> dict[int, Any]:
    """Returns the responses by member id, as soon as there are `enough`, or after these seconds."""
    responses: dict[int, Any] = {}
    is_over = asyncio.Event()

    def collect(member: int, response: Any) -> None:
        if not isinstance(response, ClusterError):
            responses[member] = response
            if len(responses) >= enough:
                is_over.set()

    now = asyncio.get_running_loop().time
    deadline = now() + seconds
    while members and not is_over.is_set() and now() < deadline:
        for member in set(members) - responses.keys():
            node.calls.call(member, topic, None, partial(collect, member))
        with suppress(TimeoutError):
            async with asyncio.timeout(RETRY_SECONDS):
                await is_over.wait()
    return dict(responses)
