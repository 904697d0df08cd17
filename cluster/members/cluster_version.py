"""The cluster's version decides which commands may enter the log.

During a rolling upgrade, members of two releases apply the same log. A command that only the new release knows would
make their states differ. So the cluster has a version, which is never newer than its oldest member, and commands that
are newer than the cluster are not proposed.

An entry of the log raises the version, and snapshots contain it. So the log always has this entry before the first
command that needs it. The version never goes down. A member whose program is older than the cluster's version can't
apply the log, so it stops.

The same entry gives the cluster's *history* a random id: `0.7.0+history-1f`. Backups need it, because a restored or
emptied cluster repeats the cluster id, the indexes and the terms. Each founding, restore and import begins at the first
version, and so gets a new id. The first id stays, until `--force-new-cluster` replaces it.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any, Final, NamedTuple

from cluster.errors import NotCapable
from cluster.members.term_starts import TermStarts


class Version(NamedTuple):
    """A major and minor version. The patch number is omitted, because new commands require a new minor version."""

    major: int
    """The first number."""
    minor: int
    """The second number."""

    @classmethod
    def parse(cls, text: str) -> Version:
        """Parse a string such as `1.2` or `1.2.3`. Raises `ValueError` if it is malformed."""
        major, minor, *_ = text.split(".")
        return cls(int(major), int(minor))

    def __str__(self) -> str:
        return f"{self.major}.{self.minor}.0"


FIRST: Final = Version(0, 1)
"""The version of a new cluster. The first release stops at an entry or a snapshot with another one, as it should."""


_HISTORY: Final = "+history-"


def with_history(version: Version, history: int) -> str:
    """The text of a version in an entry or a snapshot. The id 0 means none."""
    return f"{version}{_HISTORY}{history:x}" if history else str(version)


def history_in(text: str) -> int:
    """The id in a text of `with_history`, or 0."""
    found = re.fullmatch("[0-9a-f]{1,16}", text.partition(_HISTORY)[2].partition("+")[0])
    return int(found[0], 16) if found else 0


class ProgramTooOld(Exception):
    """This program is too old to apply the cluster's log, so the member must stop."""


def known_from_the_start(command: Any) -> Version:
    return FIRST


class ClusterVersion:
    """`current` is the cluster's version after the last applied entry, and `text` the same as a text. `own` is the
    version of this program, and `program` its full text."""

    def __init__(
        self, program: str = str(FIRST), since: Callable[[Any], Version | str] | str = known_from_the_start
    ) -> None:
        """`since` returns the first version with a command. It raises ValueError for one that no version can apply."""
        self.program = program
        self.own = max(Version.parse(program), FIRST)  # no cluster is older than FIRST, so 0.0 counts as 0.1
        self.current, self.text = FIRST, str(FIRST)
        self.is_newest = self.current >= self.own  # whether it allows all commands of this program
        self._since = since
        self.history = 0
        self.term_starts = TermStarts()

    def pack(self) -> str:
        """For the header of a snapshot."""
        return with_history(self.current, self.history) + self.term_starts.pack()

    def entry_for(self, version: Version, random_id: int) -> str:
        """The text that raises the version. It has no id while older members remain, whose snapshots would lose it."""
        return with_history(version, random_id if version == self.own else 0)

    def replace_history(self, random_id: int) -> None:
        """A cluster without an id gets one when its version rises."""
        self.history = random_id if self.history else 0
        self.term_starts = TermStarts()

    def _needed_by(self, command: Any) -> Version:
        since = self._since
        needed = since if isinstance(since, str) else since(command)
        return Version.parse(needed) if isinstance(needed, str) else needed

    def refusal(self, command: Any) -> NotCapable | None:
        """The error for a command that must not be proposed yet."""
        if self.is_newest:
            return None
        needed = self._needed_by(command)
        return NotCapable(str(needed), str(self.current)) if needed > self.current else None

    def can_apply(self, commands: list[Any], *, is_current: bool) -> bool:
        """Whether all members can apply commands from a peer. Unless `is_current`, the log may still raise the
        version, up to that of this program."""
        newest = self.current if is_current else self.own
        try:
            return max([FIRST, *map(self._needed_by, commands)]) <= newest
        except ValueError:
            return False

    def change(self, text: str) -> None:
        """Sets the version from an entry or a snapshot. Raises ProgramTooOld."""
        version = Version.parse(text)
        if version > self.own:
            raise ProgramTooOld(
                f"the cluster has version {version}, but this program has version {self.program}: install a newer one"
            )
        self.history = self.history or history_in(text)
        if version > self.current:
            self.current, self.text = version, str(version)
            self.is_newest = version >= self.own

    def explain(self, unknown: Exception) -> ProgramTooOld:
        """The error for an entry that this program doesn't know."""
        return ProgramTooOld(
            f"{unknown} in the log: this program has version {self.program}, and the cluster has version {self.current}"
        )
