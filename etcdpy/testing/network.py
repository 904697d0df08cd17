"""The network between the members of a cluster, which a test can disturb.

A toxiproxy server has a proxy for each direction: member `a` opens its connections to `b` through the proxy `a-b`
(`launcher.py`). The stream `upstream` of this proxy has what `a` sends, and `downstream` has the answers of `b`.
"""

from __future__ import annotations

import asyncio
import json
import logging
import shutil
import subprocess
from collections.abc import Callable, Collection, Coroutine, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from itertools import permutations
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeAlias

from etcdpy.testing.ports import HOST, reserved_ports
from etcdpy.testing.process import Process
from etcdpy.testing.toxiproxy import Toxiproxy, ToxiproxyError

INSTALL: Final = "go install github.com/Shopify/toxiproxy/v2/cmd/server@v2.11.0"
START_SECONDS: Final = 30.0
POLL_SECONDS: Final = 0.01
STREAMS: Final = ("upstream", "downstream")
CONFIG: Final = "toxiproxy.json"
OWN: Final = "cluster_"
"""The names of our toxics begin with this. The others belong to the test."""

log = logging.getLogger(__name__)

Link: TypeAlias = tuple[str, str]
"""One direction between two members: the names of the sender and the receiver."""


class Wanted(NamedTuple):
    """A toxic that a proxy should have. `timeout` with 0 ms drops all data."""

    proxy: str
    type: str
    ms: int
    stream: str

    @property
    def name(self) -> str:
        return f"{OWN}{self.type}_{self.ms}_{self.stream}"


class Network:
    """The Toxiproxy proxies between the members, available as `Cluster.network`.

    `cut`, `slow` and `heal` replace the previous fault, and return once the change is in effect.
    """

    def __init__(self, url: str, names: Sequence[str], server: Process | None = None) -> None:
        self.url = url
        """The URL of the Toxiproxy server."""
        self._names = names
        self._server = server
        self._wanted: Collection[Wanted] = ()

    def cut(self, links: Collection[Link]) -> None:
        """Drop the traffic on the given `(sender, receiver)` links. Raises `ValueError` for an unknown link.

        If only one direction is cut, the sender's responses on the receiver's connections still arrive. They carry no
        Raft messages, and the receiver needs them to open connections.
        """
        if unknown := set(links) - set(permutations(self._names, 2)):
            raise ValueError(f"link {min(unknown)}: expected two of {', '.join(self._names)}")
        lost = {Wanted(f"{a}-{b}", "timeout", 0, "upstream") for a, b in links}
        answers = {Wanted(f"{a}-{b}", "timeout", 0, "downstream") for a, b in links if (b, a) in links}
        self._disturb(lost | answers)

    def slow(self, ms: int) -> None:
        """Add `ms` milliseconds of latency to all traffic between members."""
        if ms < 0:
            raise ValueError(f"ms {ms}: expected 0 or more")
        links = permutations(self._names, 2)
        self._disturb({Wanted(f"{a}-{b}", "latency", ms, stream) for a, b in links for stream in STREAMS})

    def heal(self) -> None:
        """Remove all toxics, including the test's own, and enable all proxies."""
        self._wanted = ()
        self.run(Toxiproxy.reset)

    def _disturb(self, wanted: Collection[Wanted]) -> None:
        self._wanted = wanted
        self.run(partial(_replace, wanted))

    def run(self, work: Callable[[Toxiproxy], Coroutine[Any, Any, None]]) -> None:
        """Call the coroutine function `work` with a Toxiproxy client, and wait for it to finish.

        `work` runs in another thread, because the calling thread may already have an event loop.

        Toxiproxy can deadlock if a connection breaks while its toxics change. An unresponsive server is therefore
        restarted, and `work` is retried once. The last `cut` or `slow` stays in effect, but all connections and the
        test's own toxics and proxies are lost.
        """

        async def run() -> None:
            async with Toxiproxy(self.url) as toxiproxy:
                try:
                    await work(toxiproxy)
                except ToxiproxyError as error:
                    if error.status or self._server is None or not self._server.is_running:
                        raise
                    log.warning("restarting toxiproxy: %s", error)
                    self._server.kill()
                    self._server.start()
                    await _set_up(self._server, self._wanted, toxiproxy)
                    await work(toxiproxy)

        with ThreadPoolExecutor(1) as thread:
            thread.submit(asyncio.run, run()).result()


async def _replace(wanted: Collection[Wanted], toxiproxy: Toxiproxy) -> None:
    """Adds the new toxics, then removes the old ones. A toxic that is in both stays, because the end of a `timeout`
    closes the connections."""
    proxies = await toxiproxy.proxies()
    old = {
        (proxy.name, toxic.name): toxic
        for proxy in proxies.values()
        for toxic in await proxy.toxics()
        if toxic.name.startswith(OWN)
    }
    new = {(toxic.proxy, toxic.name): toxic for toxic in wanted}
    for key in new.keys() - old.keys():
        toxic = new[key]
        await proxies[toxic.proxy].add(toxic.type, name=toxic.name, stream=toxic.stream, **{toxic.type: toxic.ms})
    for key in old.keys() - new.keys():
        await old[key].delete()


@contextmanager
def open_network(directory: Path, addresses: Mapping[str, str]) -> Iterator[Network]:
    """Runs a toxiproxy server with a proxy for each direction. `addresses` has the members' peer addresses by name.
    Raises FileNotFoundError if toxiproxy is not installed."""
    program = find_server()
    links = list(permutations(addresses, 2))
    with reserved_ports(1 + len(links)) as (port, *ports):
        proxies = [
            {"name": f"{a}-{b}", "upstream": addresses[b], "listen": f"{HOST}:{own_port}", "enabled": False}
            for (a, b), own_port in zip(links, ports, strict=True)
        ]
        (directory / CONFIG).write_text(json.dumps(proxies))
        server = Process("toxiproxy", directory)
        server.command = [program, "-host", HOST, "-port", str(port), "-config", str(directory / CONFIG)]
        server.environment["LOG_LEVEL"] = "error"
        server.start()
        try:
            network = Network(f"http://{HOST}:{port}", list(addresses), server)
            network.run(partial(_set_up, server, ()))
            yield network
        finally:
            server.kill()


async def _set_up(server: Process, wanted: Collection[Wanted], toxiproxy: Toxiproxy) -> None:
    """A new server's proxies are disabled, so that nothing passes a cut link before it has its toxic."""
    await _wait_for_answer(server, toxiproxy)
    await _replace(wanted, toxiproxy)
    for proxy in (await toxiproxy.proxies()).values():
        await proxy.update(enabled=True)


async def _wait_for_answer(server: Process, toxiproxy: Toxiproxy) -> None:
    async with asyncio.timeout(START_SECONDS):
        while True:
            try:
                await toxiproxy.version()
                return
            except ToxiproxyError:
                if not server.is_running:
                    raise RuntimeError(f"toxiproxy has ended:\n{server.log_text}") from None
                await asyncio.sleep(POLL_SECONDS)


def find_server() -> str:
    """The path of the toxiproxy server. Raises FileNotFoundError."""
    program = shutil.which("toxiproxy-server")
    if program is None and shutil.which("go"):
        folder = subprocess.check_output(["go", "env", "GOPATH"], text=True).strip()
        program = shutil.which("server", path=f"{folder}/bin")
    if program is None:
        raise FileNotFoundError(f"the toxiproxy server is not installed: {INSTALL}")
    return program


def between(*groups: Collection[str]) -> set[Link]:
    """All links between members of different groups."""
    return {(a, b) for one, other in permutations(groups, 2) for a in one for b in other}


def bridge(names: Sequence[str]) -> set[Link]:
    """The links between two halves. The member in the middle belongs to neither."""
    if len(names) < 3:
        raise ValueError(f"a bridge of {len(names)} members: no member is in the middle")
    middle = len(names) // 2
    return between(names[:middle], names[middle + 1 :])


def ring(names: Sequence[str]) -> set[Link]:
    """The links between members that are no neighbours in a ring."""
    count = len(names)
    if count < 4:
        raise ValueError(f"a ring of {count} members: all are neighbours, so nothing can be cut")
    return {(names[a], names[b]) for a, b in permutations(range(count), 2) if (a - b) % count not in (1, count - 1)}
