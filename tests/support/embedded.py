"""Members of `cluster.open_member` in the test's own event loop."""

from contextlib import AsyncExitStack

import cluster
from tests.support import documentation
from tests.support.ports import free_port

QUICK = cluster.ReplicaConfig(tick_seconds=0.03)


class Counter:
    value = 0

    def apply(self, commands, position):
        for amount in commands:
            self.value += amount
            yield self.value if amount else ValueError("nothing to add")

    def dump(self):
        yield str(self.value).encode()

    def load(self, pieces):
        self.value = int(b"".join(pieces))


class Members(AsyncExitStack):
    def __init__(self, directory, names, tls=None):
        super().__init__()
        self.directory, self.tls = directory, tls
        self.peers = {name: self.url() for name in names}

    def url(self):
        return f"{'https' if self.tls else 'http'}://127.0.0.1:{free_port()}"

    async def open(self, name, machine=None, **options):
        options = {"peers": self.peers, "data_dir": self.directory / name, "tls": self.tls, "config": QUICK} | options
        return await self.enter_async_context(cluster.open_member(machine or Counter(), name=name, **options))

    async def open_all(self, **options):
        return [await self.open(name, **options) for name in self.peers]


def from_the_guide(chapter, name):
    """What the example in this chapter of docs/use/raft.md defines."""
    names = {"__name__": "guide"}
    exec(documentation.examples("docs/use/raft.md", "python", chapter=chapter)[0], names)
    return names[name]


async def leader_first(running):
    """The members, once all have caught up."""
    for one in running:
        await one.ready()
    return sorted(running, key=lambda one: not one.is_leader)
