"""Follows a Docker daemon: the containers that it runs now, and after each change."""

from __future__ import annotations

import asyncio
import contextlib
import io
import json
import logging
import math
import os
import re
import tarfile
import time
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from datetime import datetime
from typing import Any, Final, TypeAlias
from urllib.parse import quote

from aiodocker import Docker, DockerError
from aiodocker.containers import DockerContainer
from aiodocker.networks import DockerNetwork
from aiohttp import ClientError, ClientSession, ClientTimeout

from etcdpy.registry.containers.container import SUMMARY_FIELDS, Container, Summary, read_container, read_summary
from etcdpy.registry.containers.remote import with_connector

log = logging.getLogger(__name__)

ENDS: Final = ("die", "died")
"""Before version 4.4, Podman's filter knows only the second word."""
EVENTS: Final = ("start", *ENDS, "kill", "pause", "unpause", "health_status", "rename", "connect", "disconnect")
INVENTORY_EVENTS: Final = ("create", "destroy")
"""These change no running container, but an observer may also track stopped containers and networks."""
EVENT_BYTES: Final = 1 << 30
"""An event is one line with all labels of its container. aiohttp refuses lines that are too long for its buffer."""
ANSWER_SECONDS: Final = 15.0
INSPECT_SECONDS: Final = (3.0, 3.0, ANSWER_SECONDS)
"""The timeouts of the attempts to inspect a container. The first are for a lost request, the last for a busy daemon."""
BACKOFF_SECONDS: Final = 0.25
RETRY_SECONDS: Final = 2.0
"""The time after which all these attempts begin again."""
FAILURES: Final = (DockerError, ClientError, OSError, ValueError, LookupError, TypeError, AttributeError)
"""aiodocker raises the last four for a body that is cut off, or is that of a proxy."""
STOP_SECONDS: Final = 3600
"""Docker doesn't tell the timeout of `docker stop -t`, nor whether a signal came from this command. So a container
counts as stopping for this time after its stop signal, or for its own timeout if that is longer."""
GRACE_SECONDS: Final = 2.0
"""A container that still runs this time after Docker should have killed it is not being stopped."""
PAUSE_SECONDS: Final = 0.1
"""The pause between two calls of `show`. A thousand starting containers cause far fewer calls."""
LATE_EVENT_SECONDS: Final = 0.5
"""The time to wait for `die` after Docker has removed a container. Only this event still has the exit code."""
POLL_SECONDS: Final = 5.0
"""The time between two lists of the containers."""
PODMAN_POLL_SECONDS: Final = 0.5
"""Podman has no event for the beginning of `podman stop`. But the container leaves its list."""
MISSED_EVENT_SECONDS: Final = 1.0
"""If a change has no event after this time, the subscription counts as dead."""
STRAGGLER_SECONDS: Final = 0.5
"""A comparison goes on without the remaining containers if Docker describes none of them in this time."""
FORBIDDEN: Final = (401, 403, 404, 405)
"""The statuses with which socket proxies refuse a path."""
NOT_FOUND: Final = 404
FILE_BYTES: Final = 1 << 16
SWARM_TASK: Final = "com.docker.swarm.task.id"
STOPPING: Final = "stopping"
"""The status of a container that got the signal to stop. Docker itself has no word for it."""

Show: TypeAlias = Callable[[Mapping[str, Container]], None]


class StaleSocket(Exception):
    """No retry can reach the daemon. Only a restart of the registrar's container mounts the new socket."""


@contextlib.asynccontextmanager
async def connect(url: str) -> AsyncIterator[Daemon]:
    """Raises ConnectionError, StaleSocket, or ValueError for a URL that isn't Docker's."""
    reached_at, connector = with_connector(url)
    try:
        docker = Docker(url=reached_at, connector=connector, timeout=ClientTimeout(total=ANSWER_SECONDS))
    except ValueError:
        raise ValueError(f"Docker host {url!r}: expected unix://PATH or tcp://HOST:PORT") from None
    docker.session.detach()  # aiodocker has no option for the buffer
    docker.session = ClientSession(connector=docker.connector, read_bufsize=EVENT_BYTES)
    async with docker:
        try:
            version, info = await docker.version(), await _info(docker)
        except FAILURES as error:
            if _is_deleted(url):
                raise StaleSocket(
                    f"Docker has deleted the socket that is mounted at {url}. "
                    "Restart this container to mount the new one; --restart=always does that"
                ) from None
            reason = getattr(error.__context__, "strerror", None) or _reason(error)
            raise ConnectionError(f"Docker doesn't answer at {url}: {reason}") from None
        yield Daemon(docker, info or {"Name": quote(url, safe=":")}, is_podman="Podman" in str(version))


def _is_deleted(url: str) -> bool:
    """A bind mount keeps a file after its last name is gone."""
    try:
        return url.startswith("unix://") and os.stat(url.removeprefix("unix://")).st_nlink == 0
    except OSError:
        return False


async def _info(docker: Docker) -> dict[str, Any] | None:
    """Returns None if a socket proxy forbids it. Podman invents an `ID` for each request, so that one is left out."""
    try:
        info, again = await docker.system.info(), await docker.system.info()
    except DockerError as error:
        if error.status not in FORBIDDEN:
            raise
        return None
    return {name: value for name, value in info.items() if name != "ID" or value == again.get("ID")}


def _acyclic(container: DockerContainer) -> DockerContainer:
    """aiodocker's container and its `logs` refer to each other. Each would wait with its whole document for a full
    garbage collection, and these are days apart."""
    vars(container).pop("logs", None)
    return container


def _summary_of(container: DockerContainer) -> Summary:
    """aiodocker's public API exposes a container's fields only one by one."""
    fields = {}
    for name in SUMMARY_FIELDS:
        with contextlib.suppress(KeyError):
            fields[name] = container[name]
    return read_summary(fields)


class Daemon:
    """One connection to a daemon.

    An event only says which container to look at. Docker sends `die` before it has tidied up. A request about the
    container waits for that, but Docker's list of containers doesn't. So the list may be outdated for a moment."""

    def __init__(self, docker: Docker, info: Mapping[str, Any], *, is_podman: bool = False) -> None:
        root = info.get("DockerRootDir", "").strip("/").split("/")
        self.id = ":".join(filter(None, (info.get("Name"), info.get("ID"), *root)))
        """Docker's own id isn't unique: copied virtual machines share it, and so do several daemons on one host."""
        self.has_own_id = bool(info.get("ID"))
        self.undescribed: dict[str, Summary] = {}
        """The containers of the first list that Docker has not described yet. They run, but `show` doesn't get them."""
        self._docker = docker
        self._is_podman = is_podman
        self._began = int(
            datetime.fromisoformat(info["SystemTime"]).timestamp() if "SystemTime" in info else time.time()
        )
        self._containers: dict[str, Container] = {}
        """By id. Containers that ended with an error are shown once more."""
        self._looks: dict[str, asyncio.Task[None]] = {}
        """The running requests about single containers."""
        self._outdated: set[str] = set()
        """The containers with an event since their last request."""
        self._timers: dict[str, asyncio.Task[None]] = {}
        """The requests that are planned for later."""
        self._signals: dict[str, dict[int, float]] = {}
        """For containers that aren't known yet, the signals since their start, and their times."""
        self._failures: dict[str, str] = {}
        """For the containers that can't be inspected, the reason that the log has."""
        self._unannounced: dict[str, asyncio.Task[None]] = {}
        """The looks of comparisons, for the containers that have had no event since."""
        self._changed = asyncio.Event()

    async def networks(self) -> list[dict[str, Any]]:
        """Empty if a socket proxy forbids the list."""
        with contextlib.suppress(DockerError):
            return await self._docker.networks.list()
        return []

    async def may_be_in_swarm(self) -> bool:
        """Whether the daemon is part of a swarm. Also true if a socket proxy forbids the question."""
        info = await _info(self._docker)
        return info is None or bool((info.get("Swarm") or {}).get("NodeID"))

    async def attached(self, network: str) -> dict[str, str]:
        """The ids of a network's containers, by address. Unlike their list, it has each before its program runs."""
        endpoints = (await DockerNetwork(self._docker, network).show()).get("Containers") or {}
        places = ((one.get(kind), id) for id, one in endpoints.items() for kind in ("IPv4Address", "IPv6Address"))
        return {place.partition("/")[0]: id for place, id in places if place}

    async def labelled(self, label: str, known: Mapping[str, Container]) -> dict[str, Container]:
        """The containers with this label, in any state, by id. The `known` ones are not inspected again."""
        filters = json.dumps({"label": [label]})
        found = {}
        for one in map(_acyclic, await self._docker.containers.list(all=True, filters=filters)):
            with contextlib.suppress(DockerError):  # it was removed meanwhile
                found[one.id] = known.get(one.id) or read_container(await one.show())
        return found

    async def read_file(self, id: str, path: str) -> str:
        """A small file of a container, or "". aiodocker's `get_archive` would load one of any size into memory."""
        url, timeout = f"{self._docker.docker_host}/containers/{id}/archive", ClientTimeout(total=ANSWER_SECONDS)
        with contextlib.suppress(tarfile.TarError):  # the body of a refusal
            async with self._docker.session.get(url, params={"path": path}, timeout=timeout) as response:
                data = b""
                while part := await response.content.read(FILE_BYTES - len(data)):
                    data += part
            with tarfile.open(fileobj=io.BytesIO(data), mode="r:") as archive:
                if (first := archive.next()) and first.isfile():
                    return data[first.offset_data :][: first.size].decode(errors="replace")
        return ""

    async def follow(self, show: Show, every: float) -> None:
        """Calls `show` with all containers: now, after each change, and at least once in `every` seconds. Ends with an
        exception when the connection does, or when a change had no event.

        It subscribes to the events before it reads the containers, so that it misses nothing. Earlier events
        tell which containers are being stopped."""
        filters = json.dumps({"type": ["container", "network"], "event": EVENTS + INVENTORY_EVENTS})
        events = self._docker.events.subscribe(create_task=False)
        async with asyncio.TaskGroup() as tasks:
            self._tasks = tasks
            tasks.create_task(self._receive(since=self._began - STOP_SECONDS, filters=filters))
            tasks.create_task(self._listen(events.queue))
            listed = await self._listed()
            self.undescribed = {id: one for id, one in listed.items() if id not in self._containers}
            for id in self.undescribed:
                self._look(id)
            await self._settle()
            tasks.create_task(self._show(show))
            tasks.create_task(self._poll(listed))
            while True:
                await asyncio.sleep(every)
                listed = await self._listed()
                self._compare({*listed, *self._containers}, listed)
                await self._settle()

    async def _receive(self, **parameters: Any) -> None:
        """Fills the queue of events, also with a last one, None, when the connection ends."""
        with _as_connection_error("send its events"), contextlib.suppress(ClientError):
            await self._docker.events.run(**parameters)

    async def _listed(self) -> dict[str, Summary]:
        with _as_connection_error("list its containers"):
            return {one.id: _summary_of(one) for one in map(_acyclic, await self._docker.containers.list())}

    async def _poll(self, listed: Mapping[str, Summary]) -> None:
        """Finds most changes without their events, with one request."""
        while True:
            await asyncio.sleep(PODMAN_POLL_SECONDS if self._is_podman else POLL_SECONDS)
            running = {id for id, one in self._containers.items() if one.status == "running"}
            before, listed = listed, await self._listed()
            changed = {id for id in {*listed, *self._containers} if listed.get(id) != before.get(id)}
            self._compare(changed | (running - listed.keys()), listed)

    def _compare(self, ids: Iterable[str], listed: Mapping[str, Summary]) -> None:
        for id in ids:
            known = self._containers.get(id)
            if known and known.status == STOPPING and id in listed:
                continue
            is_settled = id not in self._looks and id not in self._timers
            self._look(id)
            if is_settled and id not in self._unannounced:
                self._unannounced[id] = self._looks[id]
                self._tasks.create_task(self._expect_event(id, known, self._looks[id]))

    async def _expect_event(self, id: str, known: Container | None, look: asyncio.Task[None]) -> None:
        """Raises ConnectionError if the look finds a change, and the stream of events is silent about it."""
        await asyncio.wait([look])
        has_changed = self._containers.get(id) != known and not (known and known.has_failed)
        if has_changed:
            await asyncio.sleep(MISSED_EVENT_SECONDS)
        if self._unannounced.get(id) is look:
            del self._unannounced[id]
            if has_changed:
                raise ConnectionError(f"Docker has sent no event for a change of the container {id[:12]}")

    async def _settle(self) -> None:
        """Waits for the present looks, as long as some of them end."""
        pending = {*self._looks.values()}
        while pending:
            done, pending = await asyncio.wait(pending, timeout=STRAGGLER_SECONDS)
            if not done:
                break
        self._changed.set()

    async def _show(self, show: Show) -> None:
        while True:
            await self._changed.wait()
            self._changed.clear()
            show(self._containers)
            self._containers = {id: one for id, one in self._containers.items() if not one.has_failed}
            await asyncio.sleep(PAUSE_SECONDS)

    async def _listen(self, events: asyncio.Queue[dict[str, Any] | None]) -> None:
        """Docker copies a container's labels into the attributes of its events, also over its own ones."""
        while event := await events.get():
            actor = event.get("Actor") or {}
            id, attributes = actor.get("ID"), actor.get("Attributes") or {}
            if event.get("Type") == "network":
                id = attributes.get("container") or id
            if event.get("Action") in INVENTORY_EVENTS:
                self._changed.set()
            elif id:
                sent_at = event["time"].timestamp() if "time" in event else math.inf
                self._apply(event.get("Action", ""), id, attributes, sent_at)
        raise ConnectionError("the Docker daemon has closed the connection")

    def _apply(self, action: str, id: str, attributes: Mapping[str, str], sent_at: float) -> None:
        known = self._containers.get(id)
        self._unannounced.pop(id, None)
        if action in ("start", *ENDS):
            self._signals.pop(id, None)
            self._forget_timer(id)
        if action == "kill":
            self._signal(id, _number(attributes.get("signal")), sent_at)
        elif action in ENDS and sent_at >= self._began and not (known and "exitCode" in known.labels):
            self._forget_look(id)
            self._end(id, _number(attributes.get("exitCode") or attributes.get("containerExitCode")))
        elif action == "start" or id in self._looks or (known and (known.runs or action in ENDS)):
            self._look(id)
            if self._is_podman and action.startswith("health_status"):  # it stores the result after the event
                self._look_later(id, PODMAN_POLL_SECONDS)

    def _signal(self, id: str, number: int, sent_at: float) -> None:
        known = self._containers.get(id)
        if known is None:
            self._signals.setdefault(id, {})[number] = sent_at
        elif number in known.stop_signals and "signal" not in known.labels and sent_at >= (known.started or 0):
            self._forget_look(id)
            self._put(id, replace(known, status=STOPPING))
            seconds = math.inf if known.stop_seconds < 0 else max(known.stop_seconds, STOP_SECONDS)
            self._look_later(id, seconds + GRACE_SECONDS)  # the container may have ignored the signal

    def _look_later(self, id: str, seconds: float) -> None:
        async def look() -> None:
            await asyncio.sleep(seconds)
            del self._timers[id]
            self._look(id)

        self._forget_timer(id)
        self._timers[id] = self._tasks.create_task(look())

    def _forget_timer(self, id: str) -> None:
        if timer := self._timers.pop(id, None):
            timer.cancel()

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
                found = await self._described(id)
            except FAILURES:
                self._look_later(id, RETRY_SECONDS)
                continue
            self._failures.pop(id, None)
            if found is None:
                await asyncio.sleep(LATE_EVENT_SECONDS)  # `die` cancels this task
                self._end(id, 0)
                if id in await self._listed():  # the 404 was that of a proxy
                    self._look_later(id, RETRY_SECONDS)
            elif found.runs:
                self._put(id, found)
            else:  # newer versions of Docker tell of the lost network before they tell of the end
                self._end(id, found.exit_code)
                if found.status == STOPPING:  # Podman's, which has no event
                    self._unannounced.pop(id, None)
        del self._looks[id]
        for number, sent_at in self._signals.pop(id, {}).items():
            self._signal(id, number, sent_at)

    async def _described(self, id: str) -> Container | None:
        """None if there is no such container. Raises the failure of the last attempt."""
        for seconds in INSPECT_SECONDS:
            try:
                async with asyncio.timeout(seconds):
                    document = await _acyclic(self._docker.containers.container(id)).show()
                    return await self._with_ingress(read_container(document))
            except FAILURES as error:
                if isinstance(error, DockerError) and error.status == NOT_FOUND:
                    return None
                failure, reason = error, _reason(error)
            if self._failures.get(id) != reason:
                self._failures[id] = reason
                log.warning("Docker doesn't describe the container %s: %s; retrying", id[:12], reason)
            await asyncio.sleep(BACKOFF_SECONDS)
        raise failure

    async def _with_ingress(self, found: Container) -> Container:
        if SWARM_TASK not in found.labels or len(found.addresses) < 2:
            return found
        try:
            ingress = frozenset(one["Name"] for one in await self._docker.networks.list() if one.get("Ingress"))
        except DockerError as error:
            if error.status not in FORBIDDEN:
                raise
            return found  # behind a socket proxy, the usual name counts
        return replace(found, ingress=found.ingress | ingress)

    def _end(self, id: str, exit_code: int) -> None:
        known = self._containers.get(id)
        self._signals.pop(id, None)
        self._failures.pop(id, None)
        if known and known.has_failed:
            return  # an answer and an event report the same end, and `show` has not seen it yet
        ended = replace(known, status="exited", exit_code=exit_code) if known and known.runs else None
        self._put(id, ended if ended and ended.has_failed else None)

    def _put(self, id: str, container: Container | None) -> None:
        if self.undescribed.pop(id, None) or container != self._containers.get(id):
            self._changed.set()
        if container:
            self._containers[id] = container
        else:
            self._containers.pop(id, None)


@contextlib.contextmanager
def _as_connection_error(purpose: str) -> Iterator[None]:
    """After this error, the registrar connects again."""
    try:
        yield
    except FAILURES as error:
        raise ConnectionError(f"Docker doesn't {purpose}: {_reason(error)}") from None


def _number(text: str | None) -> int:
    return int(text) if text and re.fullmatch(r"-?[0-9]{1,10}", text) else 0


def _reason(error: Exception) -> str:
    """The error's text. A `TimeoutError` has none, so it gets a default."""
    return (error.message if isinstance(error, DockerError) else str(error)) or "no answer in time"
