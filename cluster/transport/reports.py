"""The peer port's `/raft/rejoin`, through which a member without usable data finds out about its cluster.

GET returns the `Report` of a running or waiting member. POST asks the leader for a replacement, and returns the
leader's report afterwards, or a refusal.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Collection
from typing import Final, NamedTuple

from cluster.members.cluster_version import FIRST, Version
from cluster.members.json_form import for_peers, read_members
from cluster.members.membership import Member, Membership
from cluster.transport.dial import DialError, Dialler, describe
from cluster.transport.handshake import IS_ETCD
from cluster.transport.questions import ask_members, is_etcd

PATH: Final = "/raft/rejoin"
REPORT_SECONDS: Final = 3.0
STARTUP_SURVEY_SECONDS: Final = 1.0
"""A silent peer delays a member that could start for at most this long."""
REPLACEMENT_SECONDS: Final = 20.0


class Caller(NamedTuple):
    """What a peer has stated when it tried to connect to a waiting member."""

    peer_urls: tuple[str, ...]
    cluster_id: str
    history: int = 0


class Report(NamedTuple):
    cluster_id: int
    members: tuple[Member, ...] = ()
    """Empty while the sender waits."""
    version: Version = FIRST
    """The sender's release, or FIRST for a release without this endpoint."""
    token_hash: str = ""
    is_blank: bool = False
    """The sender is ready to bootstrap an empty cluster, and has no entries yet."""
    is_leader: bool = False
    gives_up: int = 0
    """The member ID that the sender wants to have replaced."""
    refusal: str = ""
    histories: tuple[int, ...] = ()
    """Those of the sender's directory, like `runs`. Release 0.8 omits this field and the next two."""
    runs: tuple[int, ...] = ()
    home: tuple[str, ...] = ()
    """The peer URLs of the member whose intact files the sender holds."""

    def __str__(self) -> str:
        if self.is_blank:
            return f"blank, configured for cluster {self.cluster_id:x}"
        return f"running in cluster {self.cluster_id:x}" if self.members else "waiting to rejoin"

    @property
    def has_data(self) -> bool:
        return bool(self.members) and not self.is_blank

    @property
    def membership(self) -> Membership:
        return Membership(self.cluster_id, self.members)

    def encode(self) -> bytes:
        shown = {"members": [for_peers(member) for member in self.members], "version": str(self.version)}
        return json.dumps(self._asdict() | shown).encode()


def decode(body: bytes | bytearray) -> Report:
    """Raises DialError. Ignores the fields of later releases."""
    try:
        fields = json.loads(body)
        fields |= {"members": tuple(read_members(fields["members"])), "version": Version.parse(fields["version"])}
        fields |= {name: tuple(fields.get(name, ())) for name in ("histories", "runs", "home")}
        report = Report(*(fields[name] for name in Report._fields))
        strings = [one for member in report.members for one in (member.name, *member.peer_urls, *member.client_urls)]
        has_types = {*map(type, (*strings, *report.home))} <= {str} and {
            *map(type, report.histories + report.runs)
        } <= {int}
        if has_types and list(map(type, report)) == list(map(type, Report(0))):
            return report
    except (ValueError, TypeError, KeyError, AttributeError, RecursionError, OverflowError):
        pass
    raise DialError("the response is not a member's report")


async def survey(urls: Collection[str], dialler: Dialler, seconds: float = REPORT_SECONDS) -> dict[str, Report | str]:
    """Ask all URLs concurrently. Returns the report of each, or the reason for its failure."""

    async def attempt(url: str) -> tuple[str, Report | str]:
        try:
            async with asyncio.timeout(seconds):
                return url, await _fetch(url, dialler)
        except (DialError, TimeoutError) as error:
            return url, describe(error)

    return dict(await asyncio.gather(*map(attempt, urls)))


async def _fetch(url: str, dialler: Dialler) -> Report:
    try:
        return decode((await dialler.get(url, PATH)).body)
    except DialError as error:
        if error.status != 404:
            raise
    if await is_etcd(url, dialler):
        raise DialError(IS_ETCD)
    known = await ask_members([url], dialler)
    is_blank = not any(member.has_started for member in known.members)
    return Report(known.cluster_id, tuple(known.members), is_blank=is_blank)


async def request_replacement(url: str, dialler: Dialler, member_id: int, *, may_keep_id: bool) -> Report:
    """Call `Replacements.request` on the leader at `url`. A failed request is reported as a refusal."""
    try:
        async with asyncio.timeout(REPLACEMENT_SECONDS):
            return decode((await dialler.post(url, f"{PATH}?member={member_id:x}&keep={may_keep_id:d}")).body)
    except (DialError, TimeoutError) as error:
        return Report(0, refusal=describe(error))
