"""The loads on the host of an agent.

    python -m tests.soak.agent_traffic SETTINGS REPORT

A busy host has containers and queries. The idle one has a Docker daemon without containers, and from its second
address, other hosts join the cluster and leave it.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import sys
import tempfile
import zlib
from functools import partial
from pathlib import Path

from etcdpy.agent.agent import leave_while_stopped
from etcdpy.agent.directory import Directory
from etcdpy.agent.errors import AgentError
from etcdpy.agent.starting import Options, start
from etcdpy.agent.status import gather_facts
from etcdpy.agent.trust.tokens import Token
from tests.soak import pacing
from tests.soak.pacing import AgentSettings, Load, Refused
from tests.soak.traffic import CHECKED_PORT, RegistryTraffic
from tests.support.fake_docker import FakeDocker


async def visit(settings: AgentSettings, number: int) -> None:
    """A host with a new name joins, asks for the status, and leaves."""
    options = Options(
        join=settings.join, token=Token.parse(settings.token), name=f"guest-{number}", address=settings.guest_address
    )
    with tempfile.TemporaryDirectory() as path:
        directory = Directory(Path(path))
        try:
            await gather_facts(directory, await start(directory, options, lambda _: ()))
            await leave_while_stopped(directory, force=False)
        except AgentError as error:
            raise Refused(type(error).__name__) from None


def registry_loads(settings: AgentSettings, docker: FakeDocker) -> list[Load]:
    """Each host numbers its containers differently, so that no round takes another host's container for its own."""
    first = zlib.crc32(settings.name.encode())
    return [
        load._replace(name=f"{settings.name}: {load.name}", round=lambda number, load=load: load.round(first + number))
        for load in RegistryTraffic(settings, docker).loads()
    ]


async def main(settings: AgentSettings, report: Path) -> None:
    docker = FakeDocker()
    docker.info = lambda: {"Name": settings.name, "ID": settings.name, "DockerRootDir": "/data"}
    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback((await docker.serve(Path(settings.docker))).cleanup)
        stack.callback((await asyncio.start_server(lambda _, writer: writer.close(), "0.0.0.0", CHECKED_PORT)).close)
        guests = Load("hosts that join and leave", 0.1, partial(visit, settings))
        await pacing.run([guests] if settings.guest_address else registry_loads(settings, docker), report)


if __name__ == "__main__":
    asyncio.run(main(AgentSettings(*json.loads(sys.argv[1])), Path(sys.argv[2])))
