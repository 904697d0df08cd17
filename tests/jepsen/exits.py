"""Members that end by themselves. Some faults cause this. Otherwise, it is a bug, even if the next start succeeds."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from tests.jepsen.history import Fault, Recorder
from tests.support.cluster import Member

POLL_SECONDS: Final = 0.1
CAUSES: Final = frozenset({"io-error", "power-cut", "member", "wiped-disk", "damaged-file"})
SLACK: Final = 10_000_000_000
"""A member may end so long before the fault is in force, or after its end."""


class Exit(NamedTuple):
    time: int
    member: str
    status: int
    last_words: str


async def watch_exits(members: Sequence[Member], recorder: Recorder, found: list[Exit]) -> None:
    """Adds each process that ends with an error. Signals don't count, because faults send them."""
    known: set[int] = set()
    while True:
        for member in members:
            status = member.exit_status
            if status is not None and status > 0 and member.pid not in known:
                known.add(member.pid)
                found.append(Exit(recorder.now(), member.name, status, member.log_text.rpartition("\n")[0][-300:]))
        await asyncio.sleep(POLL_SECONDS)


def unexplained_exit(exits: Iterable[Exit], faults: Sequence[Fault]) -> str:
    """Describes the first one without a fault as its cause."""
    for exit in exits:
        causes = [fault for fault in faults if fault.name in CAUSES and exit.member in fault.value["members"]]
        if not any(fault.start - SLACK < exit.time < fault.stop + SLACK for fault in causes):
            words = exit.last_words.rpartition("\n")[2]
            return f"{exit.member} ended by itself after {exit.time / 1e9:.1f} s with status {exit.status}: {words}"
    return ""
