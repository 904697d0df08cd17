"""The parts of a mirror in the test's own process."""

from __future__ import annotations

import asyncio
from typing import Any

from etcdpy.client import AsyncClient, Client, EtcdError, Resync, Unavailable, UnknownOutcome
from etcdpy.client.flow import Flow, now
from etcdpy.client.session import Session
from etcdpy.mirror import record
from etcdpy.mirror.copying import Copying
from etcdpy.mirror.destination import Destination
from etcdpy.mirror.following import Arrival
from etcdpy.mirror.record import Record

HIDDEN = "/_hidden"
AWAY = Unavailable("no member answered", reasons={})


class Sides:
    """The mirror's clients of both clusters. Their event loop works only during `run`."""

    def __init__(self, runner: asyncio.Runner, source: AsyncClient, target: AsyncClient) -> None:
        self.run = runner.run
        self.loop = runner.get_loop()
        self.source = source
        self.target = target
        self.log: list[str] = []
        self.is_late = False

    def record(self) -> Record:
        """The record at the destination, or a new one."""
        return self.run(self.target.run(record.load(self.target.session))) or Record("source", "", seen=0)

    def destination(self, process: str = "first", roots: tuple[str, ...] = ("/",)) -> Destination:
        """As in a mirror that has just started."""
        known = self.record()._replace(process=process)
        return Destination(self.target, roots, known, self.log.append, lambda: self.is_late)

    def copying(self, here: Client, *roots: str) -> Copying:
        """As in a mirror that has made its first copy."""
        roots = ("/", *roots)
        copying = Copying(self.source, self.destination(roots=roots), roots, seen=0)
        self.run(copying.accept([present(here, root) for root in roots]))
        return copying


def session() -> Session:
    return Session("http://a:2379", None, None, 5.0, learns=False)


def present(here: Client, root: str = "/") -> Arrival:
    node = here.get(root, recursive=True)
    return Arrival(root, Resync(node, node.index), now())


def files(client: Client, root: str = "/") -> dict[str, str | None]:
    return {node.key: node.value for node in client.get(root, recursive=True).files()}


def fail_next(client: AsyncClient, *errors: EtcdError | None) -> None:
    """The next flows of the client end with these errors. None is a success, and `UnknownOutcome` a lost answer."""
    left, run = [*errors], client.run

    async def failing(flow: Flow[Any]) -> Any:
        error = left.pop(0) if left else None
        if error is None:
            return await run(flow)
        if isinstance(error, UnknownOutcome):
            await run(flow)
        raise error

    client.run = failing  # type: ignore[assignment]
