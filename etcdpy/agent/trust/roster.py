"""The hosts that have joined, and those that were removed.

Every host can write the store, so a removed host could delete the news of its removal there. Instead, each host with a
member keeps the roster in a file, and they exchange it. The merge is a CRDT: for each host, a removal wins, and
otherwise the higher version. So exchanges may be lost, repeated or reordered.

A removal is forgotten when the host's certificates have expired. No wall clock decides that: one that is years ahead
for a moment would let all removed hosts in again. A removal is as old as the time for which agents have run since.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from time import monotonic
from typing import Any, Final, NamedTuple

from etcdpy.agent.directory import Directory, State, replace_file
from etcdpy.agent.errors import AgentError
from etcdpy.agent.trust import credentials
from etcdpy.base.pki.certificates import MAX_COMMON_NAME, KeyPair

LONGEST_NAME: Final = MAX_COMMON_NAME - len(credentials.PLAIN_PREFIX)
REMEMBERED_SECONDS: Final = 2 * credentials.LIFETIME.total_seconds()
"""A removed host's last certificate has long expired by then."""
SAVE_AGES_SECONDS: Final = 3600.0
"""A restart takes at most this much off the age of each removal."""
MAX_HOSTS: Final = 10_000
"""With the removed ones. Each exchange sends all of them, and the members read the CRL again after each removal."""
JUST_REMOVED: Final = 1.0
APP_ROW: Final = "app:"
"""No host's name has a colon. Such a row is an application's grant (`apps.py`), and ends with the host that has it."""

_NAME: Final = re.compile(rf"[A-Za-z0-9][A-Za-z0-9_.-]{{0,{LONGEST_NAME - 1}}}")


class Host(NamedTuple):
    """Of two entries with the same id, the greater one wins."""

    id: str
    removed_for: float
    """The age of its removal in seconds, or 0."""
    version: int
    name: str
    address: str

    @property
    def is_present(self) -> bool:
        return not self.removed_for and not self.name.startswith(APP_ROW)

    @property
    def owner(self) -> str:
        """The id of an application's host. Empty in the row of a host, and in a grant that was changed."""
        return self.address.partition(" ")[0] if self.name.startswith(APP_ROW) and self.version == 1 else ""


def parse_name(text: str) -> str:
    """Raises ValueError."""
    if not _NAME.fullmatch(text):
        raise ValueError(
            f"{text[:100]!r}: expected at most {LONGEST_NAME} letters, digits, dots, dashes or underscores"
        )
    return text


def hosts_in(rows: Iterable[Any]) -> list[Host]:
    """Reads the form of JSON. Raises TypeError and ValueError."""
    return [Host(id, float(age), int(version), name, address) for id, age, version, name, address in rows]


def read_hosts(path: Path) -> list[Host]:
    """Without a valid file, the next exchange brings them back."""
    try:
        return hosts_in(json.loads(path.read_bytes()))
    except (FileNotFoundError, ValueError, TypeError):
        return []


def member_addresses(state: State, hosts: Iterable[Host]) -> set[str]:
    """Where the other hosts with a member may be: the roster learns of a move before the list of members does."""
    moved = (host.address for host in hosts if host.is_present and host.id in state.peers.values())
    return {*state.others, *moved} - {state.address, ""}


class Roster:
    def __init__(self, directory: Directory, authority: KeyPair) -> None:
        self._directory = directory
        self._authority = authority
        self._hosts = {host.id: host for host in read_hosts(directory.roster)}
        self._aged_at = self._saved_at = monotonic()
        revoked = {id for id in credentials.revoked_hosts(directory) if not self.is_removed(id)}
        # If the only member has lost the file, the CRL is all that keeps removed hosts out.
        self.merge(Host(id, JUST_REMOVED, 0, "", "") for id in revoked)
        credentials.write_revocations(directory, authority, _removed(self.hosts))

    @property
    def hosts(self) -> list[Host]:
        return list(self._hosts.values())

    @property
    def present(self) -> list[Host]:
        return [host for host in self._hosts.values() if host.is_present]

    def get(self, id: str) -> Host | None:
        """None unless the host is present."""
        return host if (host := self._hosts.get(id)) and host.is_present else None

    def is_removed(self, id: str) -> bool:
        return id in self._hosts and bool(self._hosts[id].removed_for)

    def name_of(self, id: str) -> str:
        """Empty if the host is unknown."""
        return self._hosts[id].name if id in self._hosts else ""

    def named(self, name: str) -> list[Host]:
        return [host for host in self.present if host.name.lower() == name.lower()]

    def refuse_taken(self, id: str, name: str) -> None:
        for other in self.named(name):
            if other.id != id:
                raise AgentError(
                    f"the host at {other.address} has the name {other.name}. Choose another --name, or, if that host"
                    f" is gone for good, run `etcdpyctl agent remove {other.name}` on a host with a member"
                )

    def refuse_second_name(self, id: str, name: str) -> None:
        """The certificate for the first name would stay valid, and make it the user of a later host with that name."""
        if (first := self.name_of(id)) not in ("", name):
            raise AgentError(f"this host has begun to join as {first}. Start it with --name {first}")

    def refuse_if_full(self, id: str) -> None:
        if id not in self._hosts and len(self._hosts) >= MAX_HOSTS:
            raise AgentError(
                f"the cluster has had {MAX_HOSTS} hosts, which is its limit. A removed host counts for two years. If"
                " they are not all yours, run `etcdpyctl agent token --rotate`. A token for a member still works"
            )

    def record(self, id: str, name: str, address: str) -> None:
        known = self._hosts.get(id)
        if known is None or (known.name, known.address) != (name, address):
            self.merge([Host(id, 0, known.version + 1 if known else 1, name, address)])

    def remove(self, id: str) -> None:
        known = self._hosts.get(id, Host(id, 0, 0, "", ""))
        self.merge([known._replace(removed_for=known.removed_for or JUST_REMOVED)])

    def merge(self, hosts: Iterable[Host]) -> None:
        """Call it regularly, also without news, so that the removals age."""
        self._age()  # first: otherwise, the same time would count once on each host
        merged = dict(self._hosts)
        for host in hosts:
            merged[host.id] = _newer(host, merged.get(host.id, host))
        for id, row in merged.items():
            if not row.removed_for and row.owner in merged and merged[row.owner].removed_for:
                merged[id] = row._replace(removed_for=JUST_REMOVED)
        merged = {id: host for id, host in merged.items() if host.removed_for <= REMEMBERED_SECONDS}
        removed = _removed(merged.values())
        if _without_ages(merged) != _without_ages(self._hosts):
            self._save(merged)
            if removed != _removed(self.hosts):
                credentials.write_revocations(self._directory, self._authority, removed)
        elif removed and self._aged_at - self._saved_at >= SAVE_AGES_SECONDS:
            with suppress(OSError):  # a full disk only keeps them longer
                self._save(merged)
        self._hosts = merged

    def _age(self) -> None:
        seconds = (now := monotonic()) - self._aged_at
        self._aged_at = now
        for id, host in self._hosts.items():
            if host.removed_for:
                self._hosts[id] = host._replace(removed_for=host.removed_for + seconds)

    def _save(self, hosts: dict[str, Host]) -> None:
        replace_file(self._directory.roster, json.dumps(sorted(hosts.values())).encode() + b"\n")
        self._saved_at = self._aged_at


def _newer(one: Host, other: Host) -> Host:
    """A grant can only be removed. But an agent that went back to 0.6.0 would let its application set an address."""
    grants = [row for row in (one, other) if row.owner]
    if not grants:
        return max(one, other)
    return max(grants)._replace(removed_for=max(one.removed_for, other.removed_for))


def _without_ages(hosts: dict[str, Host]) -> set[tuple[object, ...]]:
    return {(id, bool(age), *rest) for id, age, *rest in hosts.values()}


def _removed(hosts: Iterable[Host]) -> list[str]:
    return sorted(host.id for host in hosts if host.removed_for)
