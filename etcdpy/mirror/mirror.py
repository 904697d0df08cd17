"""A mirror from its start to the cut-over."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from etcdpy.client import AsyncClient, EtcdError, Resync
from etcdpy.client.flow import now
from etcdpy.client.keys import delete
from etcdpy.mirror import record
from etcdpy.mirror.copying import Copying
from etcdpy.mirror.cut_over import Outcome, cut_over
from etcdpy.mirror.destination import Destination
from etcdpy.mirror.following import Arrival, Following
from etcdpy.mirror.logins import Logins
from etcdpy.mirror.progress import Progress
from etcdpy.mirror.record import KEY, Record
from etcdpy.mirror.refused import Refused
from etcdpy.mirror.source import cluster_id
from etcdpy.mirror.tree import tree_of
from etcdpy.mirror.v3_keys import async_v3_keys_left

ACCOUNTS_EVERY_SECONDS: Final = 30.0
"""Changes of users and roles cause no events."""

CUT_OVER_SECONDS: Final = 30.0
"""The time for the clients to stop writing at the source, and for both clusters to answer."""

REPORT_EVERY_SECONDS: Final = 5.0
WAIT_SECONDS: Final = 1.0


class Mirror:
    def __init__(
        self,
        source: AsyncClient,
        destination: AsyncClient,
        *,
        hidden: tuple[str, ...] = (),
        passwords_file: Path | None = None,
        log: Callable[[str], None],
    ) -> None:
        self._source = source
        self._client = destination
        self._roots = ("/", *hidden)
        self._following = Following(source, self._roots)
        self._logins = Logins(source, destination, passwords_file)
        self._log = log
        self._ends_at = float("inf")
        self.is_following = False
        """Whether the first copy is complete. Cancelling `run` does no harm at any time: a new mirror resumes."""

    async def run(self) -> Outcome:
        """Copies and follows the source until `cut_over` is called. Raises Refused, before it writes anything, if the
        destination has keys of others."""
        try:
            copying, arrivals = await self._start()
            reports = asyncio.create_task(self._report(copying))
            try:
                await copying.accept(arrivals)
                self.is_following = True
                self._log(f"All keys are copied. Following the source: {self._progress(copying)}")
                await self._follow(copying)
            finally:
                reports.cancel()
        finally:
            await self._following.stop()
        self._log("Cut-over: applying what is left, and comparing both sides")
        self._ends_at = now() + CUT_OVER_SECONDS
        return await cut_over(self._source, copying, self._logins, self._ends_at)

    def cut_over(self) -> None:
        """`run` will end soon."""
        self._ends_at = min(self._ends_at, now() + CUT_OVER_SECONDS)
        self._following.wake()

    async def _start(self) -> tuple[Copying, list[Arrival]]:
        source = await self._source.run(cluster_id(self._source.session))
        present = await self._client.run(record.load(self._client.session))
        if present is not None and present.source != source:
            raise Refused(f"the destination is the mirror of another source: cluster {present.source}, not {source}")
        await self._logins.check(is_new=present is None)
        if left_behind := await async_v3_keys_left(self._source):
            self._log(f"Warning: {left_behind}")
        arrivals = await self._following.start()
        process = secrets.token_hex(8)
        known = present._replace(process=process) if present else Record(source, process, seen=0)
        destination = Destination(self._client, self._roots, known, self._log, lambda: now() > self._ends_at)
        for arrival in arrivals:
            await _take_over(destination, arrival, is_new=present is None)
        await destination.save(known.seen)
        await self._refuse_same_cluster(process)
        await self._logins.copy(destination)
        if await self._logins.are_missing():
            self._log("Warning: until the move, the destination has no authentication, and everybody can read its keys")
        return Copying(self._source, destination, self._roots, known.seen), arrivals

    async def _refuse_same_cluster(self, process: str) -> None:
        """Two clusters can have the same id, and one cluster many URLs. So this looks for our record at the source."""
        found = None
        with suppress(ValueError):
            found = await self._source.run(record.load(self._source.session))
        if found is not None and found.process == process:
            await self._client.run(delete(self._client.session, KEY))
            raise Refused("the source and the destination are the same cluster")

    async def _follow(self, copying: Copying) -> None:
        accounts_at = now() + ACCOUNTS_EVERY_SECONDS
        while self._ends_at == float("inf"):
            arrivals = await self._following.take(min(copying.seconds_until_look, WAIT_SECONDS))
            await copying.accept(arrivals)
            await copying.keep_alive()
            if now() > accounts_at:
                with suppress(EtcdError):  # the cut-over reports it
                    await self._logins.copy(copying.destination)
                accounts_at = now() + ACCOUNTS_EVERY_SECONDS

    async def _report(self, copying: Copying) -> None:
        """Logs the progress from time to time, if there is any."""
        last = None
        while True:
            await asyncio.sleep(REPORT_EVERY_SECONDS)
            present = self._progress(copying)
            if present != last:
                self._log(str(present))
            last = present

    def _progress(self, copying: Copying) -> Progress:
        behind = copying.left + self._following.behind
        since = min(copying.since, self._following.since)
        seconds = now() - since if behind else 0.0
        return Progress(copying.destination.written, behind, seconds, copying.destination.trouble)


async def _take_over(destination: Destination, arrival: Arrival, *, is_new: bool) -> None:
    """Recognizes the keys that this mirror has written before. Raises Refused if another client has written keys that
    the source doesn't have."""
    assert isinstance(arrival.change, Resync)
    present = await destination.read(arrival.root)
    foreign = destination.foreign(present)
    if not is_new:
        source = tree_of(arrival.change.node, arrival.time)
        foreign = {key for key in foreign if key not in source or source[key].value != present[key].value}
    if foreign:
        raise Refused(f"the destination has keys that this mirror did not write, such as {min(foreign)}")
    destination.adopt(present)
