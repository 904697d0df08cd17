"""A joining member waits for a peer that knows it."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

from cluster.joining import fetch_membership
from cluster.transport.dial import Dialler
from tests.support.in_process import Cluster, run


def test_a_peer_that_is_still_starting_is_asked_again(tmp_path: Path) -> None:
    refusals = [ConnectionRefusedError(), ConnectionRefusedError()]

    async def connect(*address: Any, **options: Any) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        if refusals:
            raise refusals.pop()
        return await asyncio.open_connection(*address, **options)

    async def scenario(cluster: Cluster) -> None:
        [known] = cluster.leader.server.node.membership.members
        found = await fetch_membership(known.peer_urls, known.peer_urls, Dialler(connect=connect))
        assert [member.id for member in found.members] == [known.id]

    run(tmp_path, scenario, size=1)
