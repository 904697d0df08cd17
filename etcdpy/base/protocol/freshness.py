"""How current a member must be for each kind of call. `etcdpy/server/login/policy.py` enforces it."""

from __future__ import annotations

from enum import Enum, IntEnum, auto
from typing import Final, NamedTuple


class Progress(IntEnum):
    """How much of the log a member is known to have."""

    JOINED = auto()
    """It knows the other members, but perhaps not the users."""
    STORED = auto()
    """What it had when it stopped."""
    CAUGHT_UP = auto()
    """All that was committed at some time after its start."""
    CURRENT = auto()
    """All that was committed before this call."""


class Patience(Enum):
    """How long a call waits for its ReadIndex."""

    TIMEOUT = auto()
    """As long as any request."""
    WITH_MAJORITY = auto()
    """The same, but only while the connected members could confirm it."""
    BRIEF = auto()
    """Only while there is a leader. After the member has caught up once, for `BRIEF_SECONDS`."""


class Freshness(NamedTuple):
    """Below `wanted`, the member sends a ReadIndex. If that fails, it refuses the call unless it has `needed`."""

    wanted: Progress
    needed: Progress
    patience: Patience


LINEARIZABLE: Final = Freshness(Progress.CURRENT, Progress.CURRENT, Patience.TIMEOUT)
"""Reads by default, and changes of members and users."""

SERIALIZABLE: Final = Freshness(Progress.CAUGHT_UP, Progress.CAUGHT_UP, Patience.TIMEOUT)
"""v3's serializable reads, watches and hashes. As in etcd, they go on if the member loses the majority later."""

DISPLAY: Final = Freshness(Progress.CURRENT, Progress.CAUGHT_UP, Patience.BRIEF)
"""The data in the web UI."""

RECOVERY: Final = Freshness(Progress.CURRENT, Progress.STORED, Patience.WITH_MAJORITY)
"""What an operator needs from the last survivor: a login, a snapshot, the debug endpoints."""

STATISTICS: Final = Freshness(Progress.CAUGHT_UP, Progress.STORED, Patience.WITH_MAJORITY)
"""Metrics and v2's statistics, if they need a login."""

V2_READ: Final = Freshness(Progress.CAUGHT_UP, Progress.JOINED, Patience.WITH_MAJORITY)
"""v2's default reads. A member that crashed ahead of its disk restarts without writes that it had acknowledged."""

LOCAL: Final = Freshness(Progress.STORED, Progress.STORED, Patience.WITH_MAJORITY)
"""The status of this member, and the list of members."""

OPTIONAL: Final = Freshness(Progress.CURRENT, Progress.JOINED, Patience.BRIEF)
"""The members in the web UI, and a second try for a token that may be newer than this member."""
