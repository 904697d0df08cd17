"""Bugs that no client notices at first: a member keeps something after its client has gone. `at_rest.py` finds them."""

from __future__ import annotations

import asyncio
import os
from typing import Any, Final

from etcdpy.server.process.memory import Reservation
from etcdpy.server.process.scheduler import Share
from etcdpy.server.v2.store.store import Store as V2Store
from etcdpy.server.v3.store.store import Store
from etcdpy.server.v3.store.watches import Watches
from tests.sim.mutants import Mutant, Put


def watches_leak(put: Put) -> None:
    put(V2Store, "unwatch", lambda *_: None)
    put(Watches, "remove", lambda *_: None)


def reservations_leak(put: Put) -> None:
    put(Reservation, "release", lambda *_: None)


def pins_leak(put: Put) -> None:
    put(Store, "unpin", lambda *_: None)


def connections_leak(put: Put) -> None:
    disconnect, kept = Share.disconnect, []

    def leave_something(share: Any) -> None:
        kept.append((os.open(os.devnull, os.O_RDONLY), asyncio.create_task(asyncio.Event().wait())))
        disconnect(share)

    put(Share, "disconnect", leave_something)


LEAKS: Final = [
    Mutant(patch.__name__, bug, patch, seeds=1)
    for patch, bug in (
        (watches_leak, "a watch outlives its client"),
        (reservations_leak, "a call keeps its memory"),
        (pins_leak, "a snapshot keeps its revision"),
        (connections_leak, "a connection leaves a task and a descriptor"),
    )
]
