"""A queue that serves several groups in turn, so that a group with much work delays only itself."""

from __future__ import annotations

from collections import OrderedDict, deque
from typing import Generic, TypeVar

Work = TypeVar("Work")


class FairQueue(Generic[Work]):
    """Groups can contain groups: an address, for example, contains users."""

    def __init__(self) -> None:
        self.waiting = 0
        self._own: deque[Work] = deque()
        self._groups: OrderedDict[str, FairQueue[Work]] = OrderedDict()

    def add(self, path: tuple[str, ...], work: Work) -> None:
        """`path` has the names of the groups, the outermost first."""
        self.waiting += 1
        if path:
            self._groups.setdefault(path[0], FairQueue()).add(path[1:], work)
        else:
            self._own.append(work)

    def take(self) -> Work:
        """Removes and returns the next work. Its group then waits for all others. Raises KeyError if the queue is
        empty."""
        if self._own:
            self.waiting -= 1
            return self._own.popleft()
        name, group = self._groups.popitem(last=False)
        work = group.take()
        self.waiting -= 1
        if group.waiting:
            self._groups[name] = group
        return work

    def waiting_in(self, name: str) -> int:
        group = self._groups.get(name)
        return group.waiting if group is not None else 0
