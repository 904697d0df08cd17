"""Collects what the checks of the members need at the end of a run: the log and the whole tree of each member, and
whether it still knows a user and a role from the beginning."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from tests.jepsen.connection import Connection, Refused, Unknown
from tests.jepsen.v3_transports import Gateway
from tests.jepsen.workloads.v3 import ask
from tests.support.cluster import Member

EQUAL_WITHIN_SECONDS: Final = 10.0
"""Keys may still expire between two reads, so the reads are repeated until all members have the same index."""
PAUSE_SECONDS: Final = 0.1
ACCOUNTS: Final = {"users": {"user": "jepsen", "password": "jepsen"}, "roles": {"role": "jepsen"}}
"""Nobody uses them, so they are only in the members' snapshots after some time."""


def create_accounts(member: Member) -> None:
    for kind, account in ACCOUNTS.items():
        member.request("PUT", f"/v2/auth/{kind}/jepsen", json.dumps(account))


def save_states(members: Sequence[Member], directory: Path) -> None:
    """Writes `NAME.json` for each member: the whole tree and v3's keys, at the same index if that is possible."""
    directory.mkdir(exist_ok=True)
    for member, state in zip(members, asyncio.run(_equal_states(members)), strict=True):
        if state is not None:
            state["accounts"] = {kind: member.request("GET", f"/v2/auth/{kind}/jepsen").status for kind in ACCOUNTS}
        (directory / f"{member.name}.json").write_text(json.dumps(state))


async def _equal_states(members: Sequence[Member]) -> list[Any]:
    deadline = time.monotonic() + EQUAL_WITHIN_SECONDS
    states = await _states(members)
    while len({state and (state["index"], state["revision"]) for state in states}) > 1 and time.monotonic() < deadline:
        await asyncio.sleep(PAUSE_SECONDS)
        states = await _states(members)
    return states


async def _states(members: Sequence[Member]) -> list[Any]:
    return await asyncio.gather(*(_state(member) for member in members))


async def _state(member: Member) -> Any:
    connection = Connection(member.address, member.port)
    try:
        answer = await connection.ask("GET", "/v2/keys/?recursive=true&sorted=true&quorum=true")
        v3 = await ask(Gateway(connection), "kv/range", {"key": "\0", "range_end": "\0"})
    except (Refused, Unknown):
        return None
    finally:
        connection.close()
    return {
        "index": answer.store_index,
        "node": _without_ttls(answer.node),
        "revision": v3["header"]["revision"],
        "pairs": v3.get("kvs", []),
    }


def _without_ttls(node: Any) -> Any:
    """`ttl` depends on the time of the read. `expiration` stays."""
    kept = {name: value for name, value in node.items() if name not in ("ttl", "nodes")}
    return kept | {"nodes": [_without_ttls(child) for child in node["nodes"]]} if "nodes" in node else kept


def save_logs(members: Sequence[Member], directory: Path) -> None:
    """Writes `NAME.log` for each member."""
    directory.mkdir(exist_ok=True)
    for member in members:
        (directory / f"{member.name}.log").write_text(member.log_text)
