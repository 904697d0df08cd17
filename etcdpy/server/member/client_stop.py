"""The planned stop of the client port's connections, while the member still takes part in the cluster.

A client can't tell whether a write that fails has happened. So `drain` finishes the requests that the member has, and
tells each client that its connection ends. The next write then finds a closed port, and can go to another member.

But a client that knows only this member can't renew its lease meanwhile, and one stalled upload makes that last for
seconds. So a member with leases first does `serve_on`: it waits for the requests under way while it serves everybody as
usual. Then `drain` has only the requests that came later, and little time. Open keep-alive streams last until its end.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Sequence
from typing import Final, Protocol

from etcdpy.server.http.link import Link
from etcdpy.server.http.stopping import Connections, Stoppable, until
from etcdpy.server.member.stop_deadline import AFTER_LATE_REQUESTS, AFTER_REQUESTS, StopDeadline
from etcdpy.server.process.work import Work

LATE_SECONDS = 1.0
"""The time of `drain` after `serve_on`. Only open streams renew leases in it."""
PAUSE_SECONDS = 1.0
"""The stop doesn't wait for a client that has taken nothing for this time."""
SMALL_REST_BYTES: Final = 4096
"""The stop doesn't wait for less, because a client that has vanished acknowledges nothing, not even a GOAWAY."""


class Api(Protocol):
    """What executes the calls behind the connections."""

    def open_calls(self) -> list[Work]:
        """Also those that go on after their client has left."""

    def stop(self, keeps_renewals: bool) -> None:
        """Tells the endless calls to end."""


class ClientStop:
    def __init__(self, connections: Connections, *apis: Api) -> None:
        self._connections, self._apis = connections, apis
        self._has_served_on = False
        self._given_up: set[Work | Link] = set()  # they have had their time

    async def serve_on(self, deadline: StopDeadline) -> None:
        """Call it with open ports. Returns when the calls that are under way now have their responses."""
        self._has_served_on = True
        waiting = {each: set(calls) for each in self._holders() if (calls := self._finite_calls(each))}

        def is_done() -> bool:
            for each in list(waiting):
                waiting[each].intersection_update(self._finite_calls(each))
                if not waiting[each]:
                    del waiting[each]
            return not waiting

        await until(is_done, deadline.seconds(AFTER_REQUESTS))
        self._given_up.update(*waiting.values())
        await self._deliver(self._readers(), deadline.seconds(AFTER_REQUESTS))

    async def drain(self, deadline: StopDeadline) -> None:
        """Call it with closed ports."""
        leaving, at_most = (AFTER_LATE_REQUESTS, LATE_SECONDS) if self._has_served_on else (AFTER_REQUESTS, math.inf)
        now = asyncio.get_running_loop().time
        end = now() + deadline.seconds(leaving, at_most)
        readers = self._readers()  # before the streams end
        for api in self._apis:
            api.stop(keeps_renewals=True)
        for each in self._connections():
            each.announce_stop()
        await until(lambda: not any(map(self._finite_calls, self._holders())), end - now())
        renewing = {each for each in self._connections() if any(one.renews_leases for one in each.open_calls())}
        for each in self._connections():
            if each not in renewing:
                each.stop_serving()
        await self._deliver(readers, end - now())
        for api in self._apis:
            api.stop(keeps_renewals=False)
        for each in renewing.intersection(self._connections()):
            each.stop_serving()

    def _holders(self) -> list[Api | Stoppable]:
        return [*self._apis, *self._connections()]

    def _finite_calls(self, holder: Api | Stoppable) -> list[Work]:
        return [work for work in holder.open_calls() if not (work.is_endless or work in self._given_up)]

    def _readers(self) -> list[Link]:
        """The stop cuts an endless stream off anyway, and the output of its connection may never end."""
        without_streams = [each for each in self._connections() if not any(one.is_endless for one in each.open_calls())]
        return [each.link for each in without_streams if each.link not in self._given_up]

    async def _deliver(self, readers: Sequence[Link], seconds: float) -> None:
        """Waits until each client has caught up once. On a slow link, the end of a finished response is still in
        buffers."""
        now = asyncio.get_running_loop().time
        behind = dict.fromkeys(readers, ((0, 0), 0.0))  # the last progress, and its time

        def is_done() -> bool:
            for reader, (before, since) in list(behind.items()):
                progress = reader.progress()
                if progress[0] <= SMALL_REST_BYTES:
                    del behind[reader]
                elif progress != before:
                    behind[reader] = progress, now()
                elif now() - since > PAUSE_SECONDS:
                    del behind[reader]
                    self._given_up.add(reader)
            return not behind

        await until(is_done, seconds)
        self._given_up.update(behind)
