"""The hosts, their roles and their health. It works without a quorum, and without a running agent."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple

from etcdpy.agent import calls
from etcdpy.agent.addresses import address_in, peer_url
from etcdpy.agent.directory import Directory, State
from etcdpy.agent.errors import Unreachable
from etcdpy.agent.roster import Host, hosts_in, read_hosts
from etcdpy.agent.store import Member, Store
from etcdpy.client import EtcdError

ASK_SECONDS: Final = 3.0
LONGEST_TEXT: Final = 600


class Row(NamedTuple):
    name: str
    address: str
    role: str
    """`member`, `learner` or `plain`."""
    healthy: bool
    leader: bool
    compiled: bool | None
    """None without a member, or without a report of its agent."""
    version: str
    notes: list[str]


class Status(NamedTuple):
    hosts: list[Row]
    voters: int
    has_quorum: bool
    may_fail: int
    summary: str


class Facts(NamedTuple):
    hosts: Sequence[Host]
    members: Sequence[Member]
    responses: Mapping[str, Mapping[str, Any]]
    """That to `Maintenance.Status`, by the address of each member that is up."""
    reports: Mapping[str, Mapping[str, Any]]


def tolerance(voters: int, up: int) -> str:
    spare = up - (voters // 2 + 1)
    if spare < 0:
        return f"Only {up} of {voters} voters respond, so the cluster has no quorum. Start the others."
    if up < voters:
        return f"{up} of {voters} voters respond, and {spare or 'no'} more may fail."
    if voters <= 2:
        subject = "One voter survives" if voters == 1 else "Two voters survive"
        return f"{subject} no failure. With three, one may fail: see `etcdpyctl agent token --member`."
    return f"{spare} of {voters} voters may fail."


def status_of(facts: Facts) -> Status:
    voters = [member for member in facts.members if not member.is_learner]
    up = sum(member.address in facts.responses for member in voters)
    spare = up - (len(voters) // 2 + 1)
    rows = [_row_of_member(member, facts) for member in facts.members]
    with_member = {row.name for row in rows}
    for host in facts.hosts:
        if host.name not in with_member:
            row = _row(host.name, host.address, "plain", facts.reports.get(host.name))
            # Reports neither arrive nor expire without a quorum.
            rows.append(row if spare >= 0 else row._replace(healthy=False, notes=["unknown without a quorum"]))
    rows.sort(key=lambda row: (row.role == "plain", row.name))
    return Status(rows, len(voters), spare >= 0, max(spare, 0), tolerance(len(voters), up))


def _row_of_member(member: Member, facts: Facts) -> Row:
    address = member.address or address_in(next(iter(member.peer_urls), ""))
    name = member.name or next((host.name for host in facts.hosts if host.address == address), "") or f"{member.id:x}"
    row = _row(name, address, "learner" if member.is_learner else "member", facts.reports.get(name))
    response = facts.responses.get(member.address)
    if not member.address:
        problems = [f"its join is not complete: start its agent, or run `etcdpyctl agent remove {name}`"]
    elif response is None:
        problems = ["the member doesn't respond"]
    else:
        problems = [*map(_printable, response.get("errors", ()))] or ["no leader"] * (not response.get("leader"))
    is_leader = response is not None and response.get("leader") == member.id
    slow = ["the member is not compiled, so it is slower: install the wheel or the image"] * (row.compiled is False)
    return row._replace(healthy=not problems, leader=is_leader, notes=problems or [*row.notes, *slow])


def _row(name: str, address: str, role: str, report: Mapping[str, Any] | None) -> Row:
    """Any host can write any report, so nothing in it is trusted to have a type."""
    if report is None:
        return Row(name, address, role, False, False, None, "", ["its agent doesn't report"])
    compiled = report.get("compiled") if role != "plain" and isinstance(report.get("compiled"), bool) else None
    notes = [f"{part}: {_printable(report[part.lower()])}" for part in ("registrar", "DNS") if report.get(part.lower())]
    return Row(name, address, role, True, False, compiled, _printable(report.get("version", "")), notes)


def _printable(value: object) -> str:
    return "".join(letter if letter.isprintable() else "?" for letter in str(value)[:LONGEST_TEXT])


async def gather_facts(directory: Directory, state: State) -> Facts:
    """Raises Removed."""
    hosts, (members, reports) = await asyncio.gather(_hosts(directory, state), _stored(directory, state))
    addresses = [member.address for member in members if member.address]
    responses = await asyncio.gather(*(_member_status(directory, address) for address in addresses))
    found = {address: one for address, one in zip(addresses, responses, strict=True) if one is not None}
    return Facts(hosts, members, found, reports)


async def _hosts(directory: Directory, state: State) -> list[Host]:
    if state.role.has_member:
        return [host for host in read_hosts(directory.roster) if not host.removed_for]
    with suppress(Unreachable):
        request = {"call": "hosts", "address": state.address}
        return hosts_in((await calls.ask_any(directory, state.voters, request))["hosts"])
    return [Host("", 0, 0, state.name, state.address)]


async def _stored(directory: Directory, state: State) -> tuple[list[Member], dict[str, dict[str, Any]]]:
    """If no member responds, those that this host has last seen."""
    members = [Member(0, "", (peer_url(address),), address, False) for address in state.voters]
    async with Store(directory, state.voters, ASK_SECONDS) as store:
        with suppress(EtcdError):
            members = await store.members(quorum=False)
            return members, await store.reports()
    return members, {}


async def _member_status(directory: Directory, address: str) -> dict[str, Any] | None:
    async with Store(directory, [address], ASK_SECONDS) as store:
        with suppress(EtcdError):
            return await store.v3.call("Maintenance.Status")
    return None
