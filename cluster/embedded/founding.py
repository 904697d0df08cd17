"""Offers this member's first state to the others, until the log has settled it (`cluster/members/first_state.py`)."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from functools import partial
from typing import Final

from cluster.embedded.callbacks import result_of
from cluster.errors import ClusterError
from cluster.members.first_state import parts_of
from cluster.replica import Replica

PATIENCE_SECONDS: Final = 2.0
"""If another member has sent no part for this long, this one begins again with its own state."""

POLL_SECONDS: Final = 0.05


async def settle_first_state(replica: Replica) -> None:
    """Waits without a timeout for a quorum. Raises CorruptSnapshot."""
    first, now = replica.first_state, asyncio.get_running_loop().time
    seen_step, patient_until = 0, 0.0
    while first.is_open:
        with suppress(ClusterError):
            await result_of(replica.node.read_index)  # the log may have settled it long ago
            if first.step != seen_step:
                seen_step, patient_until = first.step, now() + PATIENCE_SECONDS
            elif first.is_open and now() >= patient_until:
                await _offer(replica)
        await asyncio.sleep(POLL_SECONDS)


async def _offer(replica: Replica) -> None:
    """No command is applied yet, so the newest snapshot has the first state. The only member sends none: all later
    ones join, and begin with its snapshot."""
    is_alone = len(replica.membership.members) == 1
    pieces = None if is_alone else replica.snapshots.open_reader(replica.storage.last_snapshot).pieces()
    for part in parts_of(pieces, replica.first_state.step):
        if not await result_of(partial(replica.node.offer_first_state, part)):
            return
