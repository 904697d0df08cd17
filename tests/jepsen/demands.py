"""Requests that must succeed soon, for the checks that faults make themselves."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Mapping
from contextlib import closing
from typing import Any, Final

from tests.jepsen.connection import Connection, Refused, Unknown
from tests.jepsen.v3_transports import Gateway
from tests.jepsen.workloads.v3 import ask
from tests.support.cluster import Member

DEMAND_SECONDS: Final = 25.0
"""Longer than a fault of the network, which may be in force at the same time, and the election after it."""
RETRY_SECONDS: Final = 0.1


class Unmet(Exception):
    """The members broke a promise. The argument says how."""


async def demand(member: Member, method: str, message: Mapping[str, Any]) -> Any:
    """Retries a request of the v3 API until it succeeds. Raises Unmet."""
    deadline = time.monotonic() + DEMAND_SECONDS
    with closing(Connection(member.address, member.port)) as connection:
        while True:
            try:
                return await ask(Gateway(connection), method, message)
            except (Refused, Unknown) as failure:
                if not member.is_running:
                    raise Unmet(f"{member.name} has ended: {member.log_text.strip()[-300:]}") from None
                if time.monotonic() > deadline:
                    raise Unmet(f"{method} failed on {member.name} for {DEMAND_SECONDS:g} s: {failure}") from None
            await asyncio.sleep(RETRY_SECONDS)


async def demand_service(member: Member) -> None:
    """The member grants and renews a lease, and writes. Raises Unmet."""
    lease = await demand(member, "lease/grant", {"TTL": 60})
    if not (await demand(member, "lease/keepalive", {"ID": lease["ID"]})).get("TTL"):
        raise Unmet(f"a new lease of {member.name} has ended")
    await demand(member, "kv/put", {"key": "/demanded"})
