"""The planned stop of the client port's connections, while the member still takes part in the cluster.

A client can't tell whether a write that fails has happened. So every transport finishes the requests that it has, and
tells the client that the connection ends. The next write then finds a closed port, and can go to another member.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from time import monotonic
from typing import Final

from etcdpy.grpc.connection import Shared
from etcdpy.http.connection import Connection
from etcdpy.http.server import Server
from etcdpy.http.stalls import kernel_progress

NOTICE_SECONDS = 0.5
"""A client of HTTP/2 that doesn't respond to the PING may begin calls for this time."""
GRACE_SECONDS = 5.0
"""Open calls have this time to finish, and their responses to arrive."""
PAUSE_SECONDS = 1.0
"""The stop doesn't wait for a client that has taken nothing for this time."""
SMALL_REST_BYTES: Final = 4096
"""The stop doesn't wait for less, because a client that has vanished acknowledges nothing, not even a GOAWAY."""
_POLL_SECONDS: Final = 0.005


def readers_of_responses(shared: Shared, servers: Sequence[Server]) -> list[asyncio.Transport]:
    """The connections without an endless stream. The stop cuts a stream off anyway, and renews no lease meanwhile."""
    http1 = [each.link.transport for each in _connections(servers) if not each.work.is_endless]
    http2 = [each.transport for each in shared.connections if not any(one.is_endless for one in each.streams)]
    return http1 + http2


async def stop_http2(shared: Shared, readers: Sequence[asyncio.Transport] = ()) -> None:
    """Sends GOAWAY, waits for the open calls, and closes all connections."""
    connections = shared.connections
    shared.is_stopping = True
    for each in list(connections):
        each.announce_stop()
    await _until(lambda: all(each.is_finished for each in connections), NOTICE_SECONDS)
    for each in list(connections):
        each.refuse_new_calls()
    deadline = monotonic() + GRACE_SECONDS
    await _until(lambda: all(one.is_endless for each in connections for one in each.streams), GRACE_SECONDS)
    await _deliver(readers, deadline)
    for each in list(connections):
        each.cancel_calls(only_endless=False)
    await _until(lambda: all(each.is_finished for each in connections), NOTICE_SECONDS)
    for each in list(connections):
        each.abort()


async def stop_http1(
    servers: Sequence[Server], has_other_work: Callable[[], bool], readers: Sequence[asyncio.Transport]
) -> None:
    """Responses get `Connection: close`. Afterwards, only spared connections take another request."""

    def is_done() -> bool:
        return not (has_other_work() or any(each.has_finite_request for each in _connections(servers)))

    for server in servers:
        server.port.is_stopping = True
    deadline = monotonic() + GRACE_SECONDS
    await _until(is_done, GRACE_SECONDS)
    for each in _connections(servers):
        each.close_if_idle()
    await _deliver(readers, deadline)


def _connections(servers: Sequence[Server]) -> list[Connection]:
    return [each for server in servers for each in server.port.connections]


async def _deliver(readers: Sequence[asyncio.Transport], deadline: float) -> None:
    """Waits until each client has caught up once. On a slow link, the end of a finished response is still in buffers.
    The kernel's buffer tells, because TLS hides one of ours, and these fill only when the kernel's is full."""
    behind = dict.fromkeys(readers, ((0, 0), 0.0))  # the last progress, and its time

    def is_done() -> bool:
        now = monotonic()
        for reader, (before, since) in list(behind.items()):
            progress = kernel_progress(reader)
            if progress[0] <= SMALL_REST_BYTES or (progress == before and now - since > PAUSE_SECONDS):
                del behind[reader]
            elif progress != before:
                behind[reader] = progress, now
        return not behind

    await _until(is_done, deadline - monotonic())


async def _until(is_done: Callable[[], bool], seconds: float) -> None:
    deadline = monotonic() + seconds
    while monotonic() < deadline and not is_done():  # noqa: ASYNC110
        await asyncio.sleep(_POLL_SECONDS)
