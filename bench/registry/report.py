"""The result of a run, as JSON and as Markdown."""

from __future__ import annotations

import json
from typing import NamedTuple

from bench.machine import Machine
from bench.servers import MEMBERS


class Writes(NamedTuple):
    """The latencies of writes at a fixed rate."""

    p50_ms: float
    p99_ms: float
    longest_ms: float


class Phase(NamedTuple):
    """The processor time is in percent of one core. `hosts` is for all of them together."""

    seconds: float
    members: list[float]
    hosts: float
    writes: Writes


class Latency(NamedTuple):
    median_ms: float
    longest_ms: float


class Catalog(NamedTuple):
    routed: Latency | None
    """From a registration to the first request that Traefik routes to it. None without Traefik."""
    readers: int
    instances: int
    blocked: dict[str, Latency]
    """For each endpoint, from a change until the last of its blocked readers has the response."""


class Result(NamedTuple):
    date: str
    version: str
    machine: Machine
    hosts: int
    instances: int
    followed: int
    """The instances of the service that all hosts follow."""
    ttl_seconds: int
    start_seconds: float
    """The hosts start one after the other, register their instances, and read the service."""
    quiet: Phase
    change_ms: float
    """The time from the write of a change until the last host knows of it. The median of several changes."""
    longest_change_ms: float
    vanished: int
    vanish: Phase
    gone_after_seconds: float
    """The time from the last refresh of the vanished instances until the last host knows that they are gone."""
    lost: int
    """Living instances whose entry ended."""
    read_again: int
    """How often a host had to read the whole registry again."""
    oldest_seconds: float
    """The largest age of a host's copy at the end."""
    leader_changed: bool
    catalog: Catalog

    def to_json(self) -> str:
        return json.dumps(_plain(self), indent=2) + "\n"

    def to_markdown(self) -> str:
        return "\n".join([*self._head(), "", *self._changes(), "", *self._phases(), "", *self._catalog(), ""])

    def _head(self) -> list[str]:
        machine, each = self.machine, self.instances // self.hosts
        return [
            f"# {self.instances:,} instances and {self.hosts:,} watchers: run of {self.date}",
            "",
            f"- each host keeps {each} instances alive, and follows a service of {self.followed} instances",
            f"- etcdpy {self.version}, {MEMBERS} members; {machine.cores} cores for the members and all hosts",
            f"- {machine.cpu}, {machine.memory_gib} GiB, {machine.kernel}",
            f"- fdatasync of 4 KiB: p50 {machine.fdatasync_p50_ms} ms; {machine.python}, uvloop {machine.uvloop}",
        ]

    def _changes(self) -> list[str]:
        times = f"{self.change_ms:.0f} ms, {self.longest_change_ms:.0f} ms"
        return [
            "| | |",
            "|---|---:|",
            f"| all hosts start one after the other, and know the service | {self.start_seconds:.0f} s |",
            f"| an instance changes, until the last host knows: median, longest | {times} |",
            f"| {self.vanished:,} instances vanish at once, until the last host knows; the TTL is {self.ttl_seconds} s "
            f"| {self.gone_after_seconds:.1f} s |",
            f"| healthy instances that were lost | {self.lost} |",
            f"| hosts that had to read the service again | {self.read_again} |",
            f"| maximum cache age at the end | {self.oldest_seconds:.1f} s |",
            f"| the leader changed | {'yes' if self.leader_changed else 'no'} |",
        ]

    def _phases(self) -> list[str]:
        return [
            "| | one core: each member | all hosts | writes: p50, p99, longest |",
            "|---|---:|---:|---:|",
            _row("nothing changes", self.quiet),
            _row(f"{self.vanished:,} instances vanish", self.vanish),
        ]

    def _catalog(self) -> list[str]:
        routed, readers, instances, blocked = self.catalog
        change = f"a change among {instances:,} instances, until {readers:,} blocked readers of"
        return [
            "| catalog | median, maximum |",
            "|---|---:|",
            _latency_row("a registration, until Traefik routes the first request to it", routed),
            *(_latency_row(f"{change} `{target}` have it", latency) for target, latency in blocked.items()),
        ]


def _latency_row(name: str, latency: Latency | None) -> str:
    if latency is None:
        return f"| {name} | not measured: run `make programs` |"
    return f"| {name} | {latency.median_ms:.0f} ms, {latency.longest_ms:.0f} ms |"


def _row(name: str, phase: Phase) -> str:
    members = ", ".join(f"{percent:.0f}%" for percent in phase.members)
    writes = ", ".join(f"{ms:.0f} ms" for ms in phase.writes)
    return f"| {name}, {phase.seconds:.0f} s | {members} | {phase.hosts:.0f}% | {writes} |"


def _plain(value: object) -> object:
    """NamedTuples as objects of JSON."""
    fields = value._asdict() if hasattr(value, "_asdict") else value
    return {key: _plain(part) for key, part in fields.items()} if isinstance(fields, dict) else value
