"""What a fault is."""

from __future__ import annotations

import random
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any, ClassVar, Literal, TypeAlias

from tests.jepsen.cluster import Cluster
from tests.jepsen.demands import Unmet
from tests.jepsen.verdict import PASSED, Verdict, violated
from tests.support.cluster import Member

Layer: TypeAlias = Literal["process", "network", "clock", "log"]


class Fault(ABC):
    """One kind of fault. A run calls `prepare` once, then `start`, `observe` and `stop` in turn."""

    name: ClassVar[str]
    """As in `start-NAME` in the history."""

    layer: ClassVar[Layer] = "process"
    """Faults of different layers may be in force at the same time. They don't disturb each other."""

    turns: ClassVar[int] = 1
    """How often it happens in each round of all faults."""

    needs_toxiproxy: ClassVar[bool] = False
    """Whether the members need proxies between them."""

    needs_disks: ClassVar[bool] = False
    """Whether each member needs a disk of its own."""

    needs_hosts: ClassVar[bool] = False
    """Whether each member needs a host of its own, with a name. Hosts see neither the proxies nor the disks."""

    allows_backup: ClassVar[bool] = True
    """Whether `snapshot follow` can run beside it, without a login."""

    effect: ClassVar[str]
    """What must happen at least once in a run."""

    promise: ClassVar[str] = ""
    """The name of the check that the fault makes with `demanding`."""

    def __init__(self) -> None:
        self.had_effect = False
        self._verdict = PASSED

    @staticmethod
    def why_impossible() -> str | None:
        """The reason if this machine can't have the fault, such as missing root rights or programs."""
        return None

    def prepare(self, cluster: Cluster) -> None:  # noqa: B027
        """Changes the members' commands or environment before they start."""

    @abstractmethod
    async def start(self, cluster: Cluster, draw: random.Random) -> dict[str, Any]:
        """Returns when the fault is in force. The result is its value in the history: at least `members`."""

    async def observe(self, cluster: Cluster) -> None:  # noqa: B027
        """Runs while the fault is in force, and looks for its effect. The fault lasts at least until this returns."""

    @abstractmethod
    async def stop(self, cluster: Cluster) -> None:
        """Undoes the fault. Its members are running again at the end, but perhaps not healthy yet."""

    def missing_effect(self) -> str | None:
        """What shows that the fault had no effect. Then the run proves nothing, and is void."""
        return None if self.had_effect else f"not seen: {self.effect}"

    def verdicts(self) -> dict[str, Verdict]:
        """Of the checks that the fault makes itself, by name."""
        return {f"{self.name}: {self.promise}": self._verdict} if self.promise else {}

    @contextmanager
    def demanding(self) -> Iterator[None]:
        """An unmet demand ends the block. The first one is the verdict."""
        try:
            yield
        except Unmet as unmet:
            if self._verdict == PASSED:
                self._verdict = violated(str(unmet))


def value_of(members: Iterable[Member], *, has_pids: bool = False, **fields: Any) -> dict[str, Any]:
    """The value in the history. `has_pids` is for faults that kill, pause or restart the processes of these members, or
    cause them to end."""
    members = list(members)
    pids = {"pids": [member.pid for member in members]} if has_pids else {}
    return {"members": [member.name for member in members], **pids, **fields}
