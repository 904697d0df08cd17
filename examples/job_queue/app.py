"""The ASGI application. Its lifespan runs one member, so start the server with one worker process.

NAME            this member's name
PEERS           the Raft URLs of all members, as a=http://10.0.0.1:7001,b=...
DATA_DIR        by default, a directory with the member's name
JOIN            1 for a member that was added to a running cluster
LISTEN          the URL to listen on for Raft, if it isn't the one in PEERS
SNAPSHOT_COUNT  the number of commands between two snapshots
"""

from __future__ import annotations

import asyncio
import json
import logging
import os
import signal
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, closing, suppress
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl

import cluster

from .api import MAX_BODY_BYTES, Member, respond
from .jobs import VERSION, Jobs, since

REQUEUE_SECONDS = 0.5

Message = dict[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]

log = logging.getLogger(__name__)


async def requeue_expired_claims(member: Member) -> None:
    """All members run this task, and it works only on the leader. It ends with the error that stops the member."""
    while True:
        with suppress(cluster.LeadershipLost, cluster.RequestTimeout, cluster.NoSpace, cluster.TooManyRequests):
            async with member.leadership() as term:
                log.info("leading in term %d", term)
                while True:
                    await asyncio.sleep(REQUEUE_SECONDS)
                    if (await member.read()).has_expired_claims(time.time_ns()):
                        log.info("requeued %d jobs in term %d", await member.propose(["requeue", term]), term)


def stop_server(task: asyncio.Task[None]) -> None:
    """The member was removed, or has failed. ASGI has no other way to stop the server."""
    if not task.cancelled():
        log.error("the server stops: %r", task.exception())
        signal.raise_signal(signal.SIGTERM)


@asynccontextmanager
async def running_member() -> AsyncIterator[Member]:
    name = _setting("NAME")
    peers = {peer: url for peer, _, url in (item.partition("=") for item in _setting("PEERS").split(","))}
    directory = Path(os.environ.get("DATA_DIR", name))
    snapshot_count = int(os.environ.get("SNAPSHOT_COUNT", "100000"))
    os.makedirs(directory, mode=0o700, exist_ok=True)
    with closing(Jobs(directory / "jobs.sqlite")) as jobs:
        async with cluster.open_member(
            jobs,
            name=name,
            peers=peers,
            data_dir=directory / "raft",
            listen=os.environ.get("LISTEN"),
            join=os.environ.get("JOIN") == "1",
            config=cluster.ReplicaConfig(version=VERSION, since=since, snapshot_count=snapshot_count),
        ) as member:
            requeueing = asyncio.create_task(requeue_expired_claims(member))
            requeueing.add_done_callback(stop_server)
            try:
                yield member
            finally:
                requeueing.cancel()
                await asyncio.wait([requeueing])


def _setting(name: str) -> str:
    if not os.environ.get(name):
        raise ValueError(f"the environment variable {name} is not set")
    return os.environ[name]


async def app(scope: Message, receive: Receive, send: Send) -> None:
    if scope["type"] == "lifespan":
        await _lifespan(scope, receive, send)
    elif scope["type"] == "http":
        await _request(scope, receive, send)


async def _lifespan(scope: Message, receive: Receive, send: Send) -> None:
    logging.basicConfig(level=logging.INFO)
    phase = (await receive())["type"]
    try:
        async with running_member() as member:
            scope["state"]["member"] = member
            await send({"type": f"{phase}.complete"})
            phase = (await receive())["type"]
    except Exception as error:
        await send({"type": f"{phase}.failed", "message": repr(error)})
    else:
        await send({"type": f"{phase}.complete"})


async def _request(scope: Message, receive: Receive, send: Send) -> None:
    body, has_more = b"", True
    while has_more and len(body) <= MAX_BODY_BYTES:
        message = await receive()
        if message["type"] == "http.disconnect":
            return
        body, has_more = body + message.get("body", b""), message.get("more_body", False)
    query = dict(parse_qsl(scope["query_string"].decode(errors="replace")))
    status, value = await respond(scope["state"]["member"], scope["method"], scope["path"], query, body)
    await send({"type": "http.response.start", "status": status, "headers": [(b"content-type", b"application/json")]})
    await send({"type": "http.response.body", "body": json.dumps(value).encode() + b"\n"})
