"""A host is its key, and runs in one place at a time.

A cloned machine looks like a host that has moved. So no agent decides on its own address. It *claims* it, at its start
and regularly afterwards, from another host with a member. That one changes the roster only if the host doesn't run at
its recorded address any more. This needs no quorum, and doesn't ask which machine is the original.

For example, a clone starts first, and so the host has moved. When the original starts, the host runs elsewhere, and the
original stops before it has written anything.

The only voter has nobody to ask, and an original can't know where its clone is. So after a move, it keeps calling its
former address. And at each start, it listens for such a call before it starts its member."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from time import monotonic
from typing import Final

from etcdpy.agent.addresses import AGENT_PORT
from etcdpy.agent.directory import Directory, State
from etcdpy.agent.errors import REMOVED, Duplicate, Removed, Superseded, Unreachable
from etcdpy.agent.protocol import calls, messages, versions
from etcdpy.agent.protocol.dispatch import Request, ResponseT
from etcdpy.agent.store import REPORT_TTL, Member, Store
from etcdpy.agent.trust import credentials
from etcdpy.agent.trust.entries import Host
from etcdpy.agent.trust.roster import Roster
from etcdpy.client import EtcdError

REPORT_SECONDS: Final = REPORT_TTL / 2
"""A running agent reports again within this time."""
START_SECONDS: Final = 3.0
"""From the claim of a starting agent until it shows that it runs."""
CALL_BACK_SECONDS: Final = 0.5
"""Between two calls of the only voter to its former address."""
LISTEN_SECONDS: Final = 3 * CALL_BACK_SECONDS
DECISION_SECONDS: Final = 30.0
POLL_SECONDS: Final = 0.2
GIVE_JOIN: Final = "If they have moved, start this agent with --join and the present address of one. It needs no token"


def duplicate(name: str, address: str) -> Duplicate:
    return Duplicate(
        f"this is a copy of the directory of {name}, whose agent is already running at {address}. On the machine that"
        " is the clone, delete the agent's directory, and join with a token and another name"
    )


async def greet(
    directory: Directory, state: State, addresses: Iterable[str], age: float = 0.0
) -> dict[str, messages.Greeting]:
    """The greetings of the other agents that respond there. `age` is the time for which this one has run. Agents of
    an earlier epoch are left out. Raises Removed, Superseded, and Duplicate if it meets an older run of itself."""
    request = hello_of(state, age)
    greetings = await calls.ask_all(directory, {*addresses} - {"", state.address, state.local}, request)
    own = credentials.own_id(directory)
    others = {address: greeting for address, greeting in greetings.items() if greeting.host != own}
    current = _of_latest_epoch(directory, state, others)  # first, so that a replaced host also sets its data aside
    for greeting in greetings.values():
        if greeting.removed:
            raise Removed(REMOVED)
        if greeting.host == own and greeting.address and greeting.address != state.address and greeting.age > age:
            raise duplicate(state.name, greeting.address)
    return current


def hello_of(state: State, age: float) -> messages.Hello:
    return messages.Hello(state.address, age, state.epoch)


def _of_latest_epoch(
    directory: Directory, state: State, greetings: dict[str, messages.Greeting]
) -> dict[str, messages.Greeting]:
    """Filter the greetings. A client host has no data, so it just follows the latest epoch that responds."""
    if not state.role.has_member:
        epoch = max((greeting.epoch for greeting in greetings.values()), default=0)
    else:
        epoch = state.epoch
        later = [greeting for greeting in greetings.values() if greeting.epoch > epoch and greeting.voters]
        for greeting in sorted(later, key=lambda one: one.epoch, reverse=True):
            if greeting.host not in credentials.revoked_hosts(directory):
                raise Superseded(greeting.epoch, greeting.voters)
    return {address: greeting for address, greeting in greetings.items() if greeting.epoch == epoch}


async def all_support(feature: int, directory: Directory, state: State, members: Iterable[Member]) -> bool:
    """Whether the agents of all started members are known to speak at least this protocol version."""
    started = [member for member in members if member.name]
    if versions.implied_by_peer_hosts(member.peer_host for member in started) >= feature:
        return True
    others = [member.address for member in started if member.name != state.name]
    greetings = await calls.ask_all(directory, others, messages.Hello())
    return all(address in greetings and greetings[address].protocol >= feature for address in others)


def claim_of(state: State, *, is_starting: bool = False) -> messages.ListHosts:
    return messages.ListHosts(state.address, claims=True, is_starting=is_starting)


async def ask_first(
    directory: Directory,
    greetings: dict[str, messages.Greeting],
    request: Request[ResponseT],
    seconds: float = DECISION_SECONDS,
) -> ResponseT:
    """All callers choose the same agent, so two claims at the same time meet there. Raises AgentError."""
    if not greetings:
        raise Unreachable(f"no host with a member responds on port {AGENT_PORT}. {GIVE_JOIN}")
    first = max(greetings, key=lambda address: greetings[address].host or "")
    return await calls.ask(first, calls.context_of(directory), request, seconds)


async def refuse_if_running(directory: Directory, store: Store, host: Host, claimed: str, *, has_member: bool) -> None:
    """Raises Duplicate if the host runs at another address than the `claimed` one. Only a host with a member has a
    port. A plain one shows it by its next report, whereas the report of a crashed agent only grows old."""
    if has_member:
        for greeting in (await calls.ask_all(directory, [host.address], messages.Hello())).values():
            if greeting.host == host.id and greeting.address != claimed:
                raise duplicate(host.name, host.address)
        return
    with suppress(EtcdError, TimeoutError):
        async with asyncio.timeout(REPORT_SECONDS):
            first, _ = await store.last_report(host.name)
            while True:
                await asyncio.sleep(POLL_SECONDS)
                index, report = await store.last_report(host.name)
                if index > first and report.get("address") != claimed:
                    raise duplicate(host.name, host.address)


class Arbiter:
    """Decides the claims of other hosts."""

    def __init__(self, directory: Directory, roster: Roster, store: Store) -> None:
        self._directory, self._roster, self._store = directory, roster, store
        self._starting_until: dict[str, float] = {}

    async def grant(self, id: str, address: str, *, has_member: bool, is_starting: bool) -> None:
        """Raises Duplicate."""
        while (host := self._roster.get(id)) and host.address not in ("", address):
            asked_at = monotonic()
            await refuse_if_running(self._directory, self._store, host, address, has_member=has_member)
            if self._roster.get(id) == host and asked_at > self._starting_until.get(id, 0.0):
                break
            await asyncio.sleep(POLL_SECONDS)
        if host:
            self._roster.record(id, host.name, address)
        if is_starting:
            recent = {one: end for one, end in self._starting_until.items() if end + DECISION_SECONDS > monotonic()}
            self._starting_until = recent | {id: monotonic() + START_SECONDS}
