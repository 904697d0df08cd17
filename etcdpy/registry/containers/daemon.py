"""Follows a Docker daemon: the containers that it runs now, and after each change."""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
from collections.abc import AsyncIterator, Callable, Mapping
from dataclasses import replace
from datetime import datetime
from typing import Any, Final, TypeAlias

from aiodocker import Docker, DockerError
from aiohttp import ClientError, ClientTimeout

from etcdpy.registry.containers.container import Container, read_container

log = logging.getLogger(__name__)

EVENTS: Final = ("start", "die", "kill", "pause", "unpause", "health_status", "rename", "connect", "disconnect")
ANSWER_SECONDS: Final = 15.0
GRACE_SECONDS: Final = 2.0
"""A container that still runs this time after Docker should have killed it is not being stopped."""
PAUSE_SECONDS: Final = 0.1
"""The pause between two calls of `show`. A thousand starting containers cause far fewer calls."""
LATE_EVENT_SECONDS: Final = 0.5
"""The time to wait for `die` after Docker has removed a container. Only this event still has the exit code."""
NOT_FOUND: Final = 404
STOPPING: Final = "stopping"
"""The status of a container that got the signal to stop. Docker itself has no word for it."""

Show: TypeAlias = Callable[[Mapping[str, Container]], None]


@contextlib.asynccontextmanager
async def connect(url: str) -> AsyncIterator[Daemon]:
    """Raises ConnectionError, or ValueError for a URL that isn't Docker's."""
    try:
        docker = Docker(url=url, timeout=ClientTimeout(total=ANSWER_SECONDS))
    except ValueError:
        raise ValueError(f"Docker host {url!r}: expected unix://PATH or tcp://HOST:PORT") from None
    async with docker:
        try:
            info = await docker.system.info()
        except (DockerError, ClientError, TimeoutError) as error:
            reason = getattr(error.__context__, "strerror", None) or _reason(error)
            raise ConnectionError(f"Docker doesn't answer at {url}: {reason}") from None
        yield Daemon(docker, info)


class Daemon:
    """One connection to a daemon.

    An event only says which container to look at. Docker sends `die` before it has tidied up. A request about the
    container waits for that, but Docker's list of containers doesn't. So the list may be outdated for a moment."""

    def __init__(self, docker: Docker, info: Mapping[str, Any]) -> None:
        self.id = ":".join((info["Name"], info["ID"], *info["DockerRootDir"].strip("/").split("/")))
        """Docker's own id isn't unique: copied virtual machines share it, and so do several daemons on one host."""
        self._docker = docker
        self._since = int(datetime.fromisoformat(info["SystemTime"]).timestamp())
        self._containers: dict[str, Container] = {}
        """By id. Containers that ended with an error are shown once more."""
        self._looks: dict[str, asyncio.Task[None]] = {}
        """The running requests about single containers."""
        self._outdated: set[str] = set()
        """The containers with an event since their last request."""
        self._changed = asyncio.Event()

    async def follow(self, show: Show, every: float) -> None:
        """Calls `show` with all containers: now, after each change, and at least once in `every` seconds. Ends with an
        exception when the connection does.

        It subscribes to the events before it reads the containers, so that it misses nothing."""
        filters = json.dumps({"type": ["container", "network"], "event": EVENTS})
        events = self._docker.events.subscribe(create_task=False)
        async with asyncio.TaskGroup() as tasks:
            self._tasks = tasks
            tasks.create_task(self._receive(since=self._since, filters=filters))
            tasks.create_task(self._listen(events.queue))
            await self._read()
            tasks.create_task(self._show(show))
            while True:
                await asyncio.sleep(every)
                await self._read()

    async def _receive(self, **parameters: Any) -> None:
        """Fills the queue of events, also with a last one, None, when the connection ends."""
        with contextlib.suppress(ClientError):
            await self._docker.events.run(**parameters)

    async def _read(self) -> None:
        listed = [container.id for container in await self._docker.containers.list()]
        for id in {*listed, *self._containers} - {id for id, one in self._containers.items() if one.status == STOPPING}:
            self._look(id)
        if self._looks:
            await asyncio.wait(self._looks.values())
        self._changed.set()

    async def _show(self, show: Show) -> None:
        while True:
            await self._changed.wait()
            self._changed.clear()
            show(self._containers)
            self._containers = {id: one for id, one in self._containers.items() if not one.has_failed}
            await asyncio.sleep(PAUSE_SECONDS)

    async def _listen(self, events: asyncio.Queue[dict[str, Any] | None]) -> None:
        while event := await events.get():
            actor = event["Actor"]
            self._apply(event["Action"], actor["Attributes"].get("container") or actor["ID"], actor["Attributes"])
        raise ConnectionError("the Docker daemon has closed the connection")

    def _apply(self, action: str, id: str, attributes: Mapping[str, str]) -> None:
        known = self._containers.get(id)
        if action == "die":
            self._forget_look(id)
            self._end(id, int(attributes.get("exitCode", 0)))
        elif action == "kill" and known and int(attributes.get("signal", 0)) in known.stop_signals:
            self._forget_look(id)
            self._put(id, replace(known, status=STOPPING))
            self._tasks.create_task(self._look_later(id, known.stop_seconds + GRACE_SECONDS))
        elif action == "start" or id in self._looks or (known and known.runs):
            self._look(id)

    async def _look_later(self, id: str, seconds: float) -> None:
        """The container may have ignored the signal."""
        await asyncio.sleep(seconds)
        self._look(id)

    def _look(self, id: str) -> None:
        self._outdated.add(id)
        if id not in self._looks:
            self._looks[id] = self._tasks.create_task(self._inspect(id))

    def _forget_look(self, id: str) -> None:
        if look := self._looks.pop(id, None):
            look.cancel()

    async def _inspect(self, id: str) -> None:
        while id in self._outdated:
            self._outdated.remove(id)
            try:
                found = read_container(await self._docker.containers.container(id).show())
                if found.runs:
                    self._put(id, found)
                else:  # newer versions of Docker tell of the lost network before they tell of the end
                    self._end(id, found.exit_code)
            except DockerError as error:
                if error.status == NOT_FOUND:
                    await asyncio.sleep(LATE_EVENT_SECONDS)  # `die` cancels this task
                    self._end(id, 0)
                else:
                    log.warning("Docker can't describe the container %s: %s", id[:12], error.message)
            except (ClientError, TimeoutError, OSError) as error:
                log.warning("Docker doesn't describe the container %s: %s", id[:12], _reason(error))
        del self._looks[id]

    def _end(self, id: str, exit_code: int) -> None:
        known = self._containers.get(id)
        if known and known.has_failed:
            return  # an answer and an event report the same end, and `show` has not seen it yet
        ended = replace(known, status="exited", exit_code=exit_code) if known and known.runs else None
        self._put(id, ended if ended and ended.has_failed else None)

    def _put(self, id: str, container: Container | None) -> None:
        if container != self._containers.get(id):
            self._changed.set()
        if container:
            self._containers[id] = container
        else:
            self._containers.pop(id, None)


def _reason(error: Exception) -> str:
    """The error's text. A `TimeoutError` has none, so it gets a default."""
    return str(error) or "no answer in time"
