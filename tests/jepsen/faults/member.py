"""Removes a member from the cluster. Then adds it again, without its data."""

from __future__ import annotations

import asyncio
import os
import random
import shutil
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any, ClassVar, Final

from etcdpy.recovery.members_api import ApiError, MembersApi
from tests.jepsen.cluster import Cluster, ends
from tests.jepsen.fault import Fault, value_of
from tests.support.cluster import Member

CHANGE_SECONDS: Final = 30.0
POLL_SECONDS: Final = 0.1
JOINS: Final = "--initial-cluster-state=existing"


class Membership(Fault):
    name: ClassVar[str] = "member"
    effect: ClassVar[str] = "a removed member that ended by itself"
    _removed: Member

    async def start(self, cluster: Cluster, draw: random.Random) -> dict[str, Any]:
        self._removed = draw.choice(cluster.members)
        await asyncio.to_thread(remove, cluster, self._removed)
        self.had_effect |= await ends(self._removed)
        return value_of([self._removed], has_pids=True)

    async def stop(self, cluster: Cluster) -> None:
        member = self._removed
        member.kill()
        await asyncio.to_thread(_add, cluster, member)
        await asyncio.to_thread(delete_data, member)
        if JOINS not in member.command:
            member.command.append(JOINS)
        member.start()


def delete_data(member: Member) -> None:
    """A power cut can't bring the data back."""
    shutil.rmtree(member.data_dir / "member")
    directory = os.open(member.data_dir, os.O_RDONLY)
    os.fsync(directory)
    os.close(directory)


def remove(cluster: Cluster, member: Member) -> None:
    api = _api_of_others(cluster, member)

    def attempt() -> bool:
        ids = [each.id for each in api.members().members if member.peer_url in each.peer_urls]
        for member_id in ids:
            api.remove(member_id)
        return not ids

    _repeat(attempt)


def _add(cluster: Cluster, member: Member) -> None:
    api = _api_of_others(cluster, member)

    def add() -> bool:
        if any(member.peer_url in each.peer_urls for each in api.members().members):
            return True
        api.add([member.peer_url])
        return False

    _repeat(add)


def _api_of_others(cluster: Cluster, member: Member) -> MembersApi:
    return MembersApi([other.endpoint for other in cluster.members if other is not member])


def _repeat(change: Callable[[], bool]) -> None:
    """Until the list of members shows the change. There may be no leader for some time, and answers may be lost."""
    deadline = time.monotonic() + CHANGE_SECONDS
    is_done = False
    while not is_done and time.monotonic() < deadline:
        with suppress(ApiError):
            is_done = change()
        if not is_done:
            time.sleep(POLL_SECONDS)
