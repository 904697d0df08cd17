"""Keeps a member's lock, port and connections out of the program's forked children.

A fork copies all descriptors. A worker of `multiprocessing` that outlives the member would keep its data directory
locked and its port bound, so that the member couldn't start again. Its peers would go on sending to nobody.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Final

Descriptors = Callable[[], Iterable[int]]

_withheld: Final[set[Descriptors]] = set()


@contextmanager
def withheld_from_forks(descriptors: Descriptors) -> Iterator[None]:
    """During the block, each new child gives up the descriptors that the function returns then."""
    _withheld.add(descriptors)
    try:
        yield
    finally:
        _withheld.discard(descriptors)


def _release() -> None:
    """The numbers stay taken, because the child's copies of the objects may still close them."""
    while _withheld:  # only once: at the child's own forks, these numbers may be those of other files
        for descriptor in _withheld.pop()():
            nothing = os.open(os.devnull, os.O_RDONLY)
            os.dup2(nothing, descriptor, inheritable=False)
            os.close(nothing)


os.register_at_fork(after_in_child=_release)
