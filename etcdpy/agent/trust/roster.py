"""The hosts that have joined and the grants of applications, including the removed ones.

Every host can write the store, so a removed host could delete the news of its removal there. Instead, each host with a
member keeps the roster in a file, and they exchange it. The merge is a CRDT: for each host, a removal wins, and
otherwise the higher version. So exchanges may be lost, repeated or reordered.

A removal is forgotten when the host's certificates have expired. No wall clock decides that: one that is years ahead
for a moment would let all removed hosts in again. A removal is as old as the time for which agents have run since.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from time import monotonic
from typing import Final

from etcdpy.agent.directory import Directory, State
from etcdpy.agent.errors import AgentError
from etcdpy.agent.problems import Problem
from etcdpy.agent.trust import credentials
from etcdpy.agent.trust.entries import Entry, Host, read_entries, to_row, write_entries
from etcdpy.agent.trust.grants import Grant
from etcdpy.base.pki.certificates import MAX_COMMON_NAME, KeyPair

LONGEST_NAME: Final = MAX_COMMON_NAME - len(credentials.PLAIN_PREFIX)
REMEMBERED_SECONDS: Final = 2 * credentials.LIFETIME.total_seconds()
"""A removed host's last certificate has long expired by then."""
SAVE_AGES_SECONDS: Final = 3600.0
"""A restart takes at most this much off the age of each removal."""
MAX_HOSTS: Final = 10_000
"""With the removed ones. Each exchange sends all of them, and the members read the CRL again after each removal."""
JUST_REMOVED: Final = 1.0

_NAME: Final = re.compile(rf"[A-Za-z0-9][A-Za-z0-9_.-]{{0,{LONGEST_NAME - 1}}}")


def parse_name(text: str) -> str:
    """Raises ValueError."""
    if not _NAME.fullmatch(text):
        raise ValueError(
            f"{text[:100]!r}: expected at most {LONGEST_NAME} letters, digits, dots, dashes or underscores"
        )
    return text


def member_addresses(state: State, hosts: Iterable[Host]) -> set[str]:
    """Where the other hosts with a member may be: the roster learns of a move before the list of members does."""
    moved = (host.address for host in hosts if host.is_present and host.id in state.peers.values())
    return {*state.others, *moved} - {state.address, ""}


class Roster:
    def __init__(self, directory: Directory, authority: KeyPair) -> None:
        self._directory = directory
        self._authority = authority
        self._entries = {entry.id: entry for entry in read_entries(directory.roster)}
        self.saving = Problem("can't save the roster")
        self._aged_at = self._saved_at = monotonic()
        revoked = {id for id in credentials.revoked_hosts(directory) if not self.is_removed(id)}
        # If the only member has lost the file, the CRL is all that keeps removed hosts out.
        self.merge(Host(id, JUST_REMOVED, 0, "", "") for id in revoked)
        credentials.write_revocations(directory, authority, _removed(self.entries))

    @property
    def entries(self) -> list[Entry]:
        return list(self._entries.values())

    @property
    def hosts(self) -> list[Host]:
        """Including the removed ones."""
        return [entry for entry in self._entries.values() if isinstance(entry, Host)]

    @property
    def grants(self) -> list[Grant]:
        """Including the removed ones."""
        return [entry for entry in self._entries.values() if isinstance(entry, Grant)]

    @property
    def present(self) -> list[Host]:
        return [host for host in self.hosts if host.is_present]

    def get(self, id: str) -> Host | None:
        """None unless the host is present."""
        entry = self._entries.get(id)
        return entry if isinstance(entry, Host) and entry.is_present else None

    def is_removed(self, id: str) -> bool:
        return id in self._entries and bool(self._entries[id].removed_for)

    def name_of(self, id: str) -> str:
        """Empty if the host is unknown."""
        entry = self._entries.get(id)
        return entry.name if isinstance(entry, Host) else ""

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
        if not isinstance(self._entries.get(id), Host | None):
            raise AgentError("this key belongs to an application. Join with an empty directory")
        if (first := self.name_of(id)) not in ("", name):
            raise AgentError(f"this host has begun to join as {first}. Start it with --name {first}")

    def refuse_if_full(self, id: str) -> None:
        if id not in self._entries and len(self._entries) >= MAX_HOSTS:
            raise AgentError(
                f"the cluster has had {MAX_HOSTS} hosts, which is its limit. A removed host counts for two years. If"
                " they are not all yours, run `etcdpyctl agent token --rotate`. A token for a member still works"
            )

    def record(self, id: str, name: str, address: str) -> None:
        known = self._entries.get(id)
        if known is None:
            self.merge([Host(id, 0, 1, name, address)])
        elif isinstance(known, Host) and (known.name, known.address) != (name, address):
            self.merge([Host(id, 0, known.version + 1, name, address)])

    def remove(self, id: str) -> None:
        known = self._entries.get(id, Host(id, 0, 0, "", ""))
        self.merge([known._replace(removed_for=known.removed_for or JUST_REMOVED)])

    def merge(self, entries: Iterable[Entry]) -> None:
        """Call it regularly, also without news, so that the removals age."""
        self._age()  # first: otherwise, the same time would count once on each host
        merged = merge_entries(self.entries, entries)
        removed = _removed(merged.values())
        if _without_ages(merged) != _without_ages(self._entries):
            self._save(merged)
            if removed != _removed(self.entries):
                credentials.write_revocations(self._directory, self._authority, removed)
        elif removed and self._aged_at - self._saved_at >= SAVE_AGES_SECONDS:
            with self.saving.attempt(OSError):  # a full disk only keeps them longer
                self._save(merged)
        self._entries = merged

    def _age(self) -> None:
        seconds = (now := monotonic()) - self._aged_at
        self._aged_at = now
        for id, entry in self._entries.items():
            if entry.removed_for:
                self._entries[id] = entry._replace(removed_for=entry.removed_for + seconds)

    def _save(self, entries: dict[str, Entry]) -> None:
        write_entries(self._directory.roster, entries.values())
        self._saved_at = self._aged_at
        self.saving.clear()


def merge_entries(known: Iterable[Entry], news: Iterable[Entry]) -> dict[str, Entry]:
    """Merge two rosters, and return the entries by id."""
    merged = {entry.id: entry for entry in known}
    for entry in news:
        merged[entry.id] = _newer(entry, merged.get(entry.id, entry))
    for grant in [entry for entry in merged.values() if isinstance(entry, Grant) and not entry.is_removed]:
        if grant.host in merged and merged[grant.host].removed_for:  # a grant ends with its host
            merged[grant.id] = grant._replace(removed_for=JUST_REMOVED)
    return {id: entry for id, entry in merged.items() if entry.removed_for <= REMEMBERED_SECONDS}


def _newer(one: Entry, other: Entry) -> Entry:
    """A grant can only be removed, never overwritten. All versions must pick the same winner, so rows are compared."""
    grants = [entry for entry in (one, other) if isinstance(entry, Grant)]
    if not grants:
        return max(one, other, key=to_row)
    return max(grants, key=to_row)._replace(removed_for=max(one.removed_for, other.removed_for))


def _without_ages(entries: dict[str, Entry]) -> set[tuple[object, ...]]:
    return {(id, bool(age), *rest) for id, age, *rest in map(to_row, entries.values())}


def _removed(entries: Iterable[Entry]) -> list[str]:
    return sorted(entry.id for entry in entries if entry.removed_for)
