"""A Docker daemon with containers that are only names. It shows races that a real daemon shows only now and then."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Awaitable, Callable, Mapping
from datetime import UTC, datetime
from pathlib import Path
from types import MappingProxyType

from aiohttp import web


class FakeDocker:
    """Answers the requests of the registrar. `states` has the status of each container."""

    def __init__(self, states: Mapping[str, str] = MappingProxyType({})) -> None:
        self.states = dict(states)
        self.exit_codes: dict[str, int] = {}
        self.documents: dict[str, dict] = {}
        """For some containers, the fields of `docker inspect` that differ from the usual ones."""
        self.info: Callable[[], dict] | None = lambda: {"Name": "host", "ID": "1", "DockerRootDir": "/data"}
        """None if a socket proxy forbids `/info`."""
        self.engine = "Engine"
        self.networks: list[dict] = []
        self.before: dict[str, Callable[[], Awaitable[object]]] = {}
        """What happens before the next answer to this path."""
        self.after: dict[str, Callable[[], Awaitable[object]]] = {}
        """What happens between the making of that answer and its arrival."""
        self.hanging: dict[str, asyncio.Event] = {}
        """All requests for these paths wait for the event."""
        self._silent: list[asyncio.Queue[bytes | None]] = []
        self._events: list[tuple[float, bytes]] = []
        self._streams: list[asyncio.Queue[bytes | None]] = []

    @property
    def is_followed(self) -> bool:
        return bool(self._streams)

    def send(self, action: str, id: str, seconds_ago: float = 0, **attributes: str) -> None:
        """Like Docker, it lets the container's labels replace other attributes."""
        labels = self.documents.get(id, {}).get("Config", {}).get("Labels", {})
        sent_at = time.time() - seconds_ago
        actor = {"ID": id, "Attributes": attributes | labels}
        line = (
            json.dumps({"Type": "container", "Action": action, "Actor": actor, "time": int(sent_at)}).encode() + b"\n"
        )
        self._events.append((sent_at, line))
        for stream in self._streams:
            stream.put_nowait(line)

    def fall_silent(self) -> None:
        """The present streams of events stay open, but get nothing more."""
        self._silent += self._streams
        self._streams.clear()

    def start(self, id: str, **document: object) -> None:
        self.documents[id] = document
        self.states[id] = "running"
        self.send("start", id)

    def die(self, id: str) -> None:
        del self.states[id]
        self.send("die", id, exitCode="0")

    def end(self) -> None:
        """Closes the streams of events."""
        for stream in (*self._streams, *self._silent):
            stream.put_nowait(None)
        self._streams.clear()

    async def serve(self, socket: Path) -> web.AppRunner:
        application = web.Application()
        application.router.add_get("/{path:.*}", self.answer)
        runner = web.AppRunner(application)
        await runner.setup()
        await web.UnixSite(runner, socket).start()
        return runner

    async def answer(self, request: web.Request) -> web.StreamResponse:
        path = request.path.partition("/v1.41")[2]
        if path == "/events":
            return await self._stream(request)
        if path in self.hanging:
            await self.hanging[path].wait()
        await self.before.pop(path, _nothing)()
        answer = self._describe(path)
        await self.after.pop(path, _nothing)()
        return answer

    def _describe(self, path: str) -> web.Response:
        match path.split("/")[1:]:
            case ["info"] if self.info:
                return web.json_response({**self.info(), "SystemTime": datetime.now(UTC).isoformat()})
            case ["info"]:
                return web.Response(status=403, text="<html>Forbidden</html>", content_type="text/html")
            case ["containers", "json"]:
                return web.json_response(
                    [self._summary(id) for id, status in self.states.items() if status != "stopping"]
                )
            case ["networks"]:
                return web.json_response(self.networks)
            case ["containers", id, "json"] if id in self.states:
                return web.json_response(
                    {
                        "Id": id,
                        "Name": f"/{id}",
                        "Config": {"Image": "web"},
                        "State": {"Status": self.states[id], "ExitCode": self.exit_codes.get(id, 0)},
                        "NetworkSettings": {"Ports": {"80/tcp": [{"HostIp": "", "HostPort": "80"}]}},
                        **self.documents.get(id, {}),
                    }
                )
            case ["containers", *_]:
                return web.json_response({"message": "no such container"}, status=404)
        return web.json_response({"ApiVersion": "1.41", "Components": [{"Name": self.engine}]})

    def _summary(self, id: str) -> dict:
        return {"Id": id, "NetworkSettings": self.documents.get(id, {}).get("NetworkSettings")}

    async def _stream(self, request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse()
        await response.prepare(request)
        stream: asyncio.Queue[bytes | None] = asyncio.Queue()
        for sent_at, line in self._events:
            if sent_at >= float(request.query["since"]):
                stream.put_nowait(line)
        self._streams.append(stream)
        while event := await stream.get():
            await response.write(event)
        return response


async def _nothing() -> None:
    pass
