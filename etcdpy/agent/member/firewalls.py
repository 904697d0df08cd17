"""Finds the blocked connections between members, by trying them. Each member opens its own to each other one."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping, Sequence
from typing import Final

from etcdpy.agent import addresses
from etcdpy.agent.directory import State
from etcdpy.base.names import aio
from etcdpy.base.names.resolver import look_up

CONNECT_SECONDS: Final = 1.5


async def probe(state: State, targets: Collection[str]) -> dict[str, bool]:
    """Whether this host reaches the peer port at each address."""
    attempts = (connects(state.route_to(address), addresses.PEER_PORT) for address in targets)
    return dict(zip(targets, await asyncio.gather(*attempts), strict=True))


async def connects(address: str, port: int) -> bool:
    try:
        (await aio.connect(look_up(address), port, CONNECT_SECONDS)).close()
    except OSError:
        return False
    return True


def blocked(probes: Mapping[str, Mapping[str, bool]]) -> list[tuple[str, str]]:
    """Sources and targets. `probes` has the results of each host. A member that its own host misses is down."""
    listening = [address for address, reaches in probes.items() if reaches.get(address)]
    return [(source, target) for source in probes for target in listening if probes[source].get(target) is False]


def cure(source: str, target: str, ports: Sequence[int] = ()) -> str:
    """Without `ports`, for the peer port."""
    *others, last = map(str, ports or [addresses.PEER_PORT])
    named = f"ports {', '.join(others)} and {last}" if others else f"port {last}"
    return f"open TCP {named} from {source} to {target}"
