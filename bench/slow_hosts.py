"""Runs a cluster whose members have slow disks and are far apart, each under the launcher in `slowhost/`."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path

from . import go, servers
from .address import HOST
from .servers import MEMBERS, Cluster, Plan, Product, free_ports


class Disk:
    """Controls how long the fsyncs of one server wait."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.set_delay(0)

    def set_delay(self, milliseconds: float) -> None:
        """Replace the file atomically, because the launcher reads it for each fsync."""
        new = self.path.with_suffix(".new")
        new.write_text(f"{milliseconds}ms")
        new.replace(self.path)


def launcher(disk: Disk, relay_port: int, port: int, round_trip_ms: float) -> tuple[str, ...]:
    """Return the prefix for a server's command. Connections to `relay_port` reach `port` with a delay."""
    return (
        go.program("slowhost"),
        f"-fsync-file={disk.path}",
        f"-listen={HOST}:{relay_port}",
        f"-target={HOST}:{port}",
        f"-round-trip={round_trip_ms}ms",
    )


@contextlib.contextmanager
def run(product: Product, directory: Path, round_trip_ms: float) -> Iterator[tuple[Cluster, list[Disk]]]:
    """Yield a cluster and its members' disks, which start without a delay. Client connections are not delayed."""
    directory.mkdir(parents=True)
    ports = free_ports(3 * MEMBERS)
    clients, peers, relays = ports[0::3], ports[1::3], ports[2::3]
    disks = [Disk(directory / f"m{number}.fsync") for number in range(MEMBERS)]
    launchers = tuple(launcher(*host, round_trip_ms) for host in zip(disks, relays, peers, strict=True))
    with servers.run(Plan(product, directory, clients, peers, relay_ports=relays, launchers=launchers)) as cluster:
        yield cluster, disks
