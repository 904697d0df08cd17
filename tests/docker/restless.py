"""Changes containers at random, while the cluster's leader, the registrar and the Docker daemon are killed in turn.
Then compares the registry with the daemon.

    python -m tests.docker.restless [--changes 1000] [--seed N]

prints what happened; exit code 1 if the entry of a dead container was left, or that of a living one was missing.
"""

from __future__ import annotations

import argparse
import os
import random
import socket
import subprocess
import sys
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Final, NamedTuple

from etcdpy.client import Client, KeyNotFound
from tests.support.cluster import Cluster, eventually
from tests.support.docker import Daemon
from tests.support.hosts import Network

CONTAINERS: Final = 12
WITH_CHECK: Final = 2
"""Checks use much processor time."""
CHECK: Final = ("--health-cmd=test ! -e /ill", "--health-interval=0.5s", "--health-retries=1")
FIRST_PORT: Final = 9000
CHANGES_PER_FAULT: Final = 10
SETTLING_SECONDS: Final = 30.0
"""Less than the TTL of the entries, so that the registrar must remove them."""
NOT_WORKING: Final = ("(Paused)", "(unhealthy)", "(health: starting)")


class Report(NamedTuple):
    changes: Counter[str]
    faults: Counter[str]
    dead: set[str]
    """Entries without a working container."""
    missing: set[str]
    """Working containers without an entry."""

    @property
    def is_good(self) -> bool:
        return not self.dead and not self.missing


class Host:
    """A host with restless containers and a registrar."""

    def __init__(self, cluster: Cluster, docker: Daemon, draw: random.Random) -> None:
        self.report = Report(Counter(), Counter(), set(), set())
        self._cluster = cluster
        self._docker = docker
        self._draw = draw
        self._names = [f"c{number}" for number in range(CONTAINERS)]
        for number in range(CONTAINERS):
            self._run(number)
        self._start_registrar()

    def close(self) -> None:
        self._registrar.kill()
        self._registrar.wait()

    # Changes

    def change(self) -> None:
        number = self._draw.randrange(CONTAINERS)
        name = self._names[number]
        status = self._docker.docker("ps", "--all", f"--filter=name=^{name}$", "--format={{.Status}}")
        if "(Paused)" in status:
            action = "unpause"
        elif not status.startswith("Up"):
            action = self._draw.choice(("start", "replace"))
        elif number < WITH_CHECK:
            action = "heal" if "unhealthy" in status else "make ill"
        else:
            action = self._draw.choice(("kill", "pause", "pause", "rename", "replace"))
        self.report.changes[action] += 1
        self._perform(action, number, name)

    def _perform(self, action: str, number: int, name: str) -> None:
        match action:
            case "replace":
                self._docker.docker("rm", "--force", name)
                self._run(number)
            case "rename":
                self._names[number] = f"c{number}.{sum(self.report.changes.values())}"
                self._docker.docker("rename", name, self._names[number])
            case "make ill" | "heal":
                self._docker.docker("exec", name, "touch" if action == "make ill" else "rm", "/ill")
            case _:
                self._docker.docker(action, name)

    def _run(self, number: int) -> None:
        options = [f"--publish={FIRST_PORT + number}:80", *CHECK * (number < WITH_CHECK)]
        restart = "--restart=always" if number % 2 else "--restart=no"
        self._docker.run(self._names[number], "sleep", "100000", options=[*options, restart])

    # Faults. Each returns the function that ends it.

    def kill_the_leader(self) -> Callable[[], None]:
        self._cluster.leader.kill()
        return self._cluster.start

    def kill_the_registrar(self) -> Callable[[], None]:
        self.close()
        return self._start_registrar

    def kill_the_daemon(self) -> Callable[[], None]:
        self._docker.kill()
        self._docker.start()
        return lambda: None

    def _start_registrar(self) -> None:
        members = ",".join(member.endpoint.partition("://")[2] for member in self._cluster.members)
        command = [str(Path(sys.executable).with_name("etcdpyctl")), "registrar", "-retry-attempts=-1"]
        self._registrar = subprocess.Popen(
            [*command, f"-ip={self._docker.address}", f"etcd://{members}/services"],
            env={**os.environ, "DOCKER_HOST": self._docker.url},
        )

    # The truth

    def compare(self, etcd: Client) -> None:
        """Waits until the registry is up to date, and notes what is wrong with it then."""
        try:
            eventually(lambda: entries(etcd) == self._working(), "correct registry", SETTLING_SECONDS)
        except TimeoutError:
            found, expected = entries(etcd), self._working()
            self.report.dead.update(found - expected)
            self.report.missing.update(expected - found)

    def _working(self) -> set[str]:
        lines = self._docker.docker("ps", "--format={{.Names}} {{.Status}}").splitlines()
        names = {line.split()[0] for line in lines if not any(word in line for word in NOT_WORKING)}
        return {
            f"/services/busybox/{socket.gethostname()}:{name}:80 {self._docker.address}:{FIRST_PORT + number}"
            for number, name in enumerate(self._names)
            if name in names
        }


def entries(etcd: Client) -> set[str]:
    try:
        services = etcd.get("/services", recursive=True, quorum=True).nodes
    except KeyNotFound:
        return set()
    return {f"{node.key} {node.value}" for service in services for node in service.nodes}


def run(changes: int, seed: int) -> Report:
    """Makes at least so many changes, and each fault at least once."""
    with Cluster(3) as cluster, cluster.client() as etcd, Network() as network, Daemon(network, "alpha") as docker:
        host = Host(cluster, docker, random.Random(seed))
        faults = (host.kill_the_leader, host.kill_the_registrar, host.kill_the_daemon)
        try:
            for _ in range(0, changes, CHANGES_PER_FAULT * len(faults)):
                for fault in faults:
                    host.report.faults[fault.__name__] += 1
                    end = fault()
                    for _ in range(CHANGES_PER_FAULT // 2):
                        host.change()
                    end()
                    for _ in range(CHANGES_PER_FAULT // 2):
                        host.change()
                host.compare(etcd)
        finally:
            host.close()
        return host.report


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--changes", type=int, default=1000)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32))
    arguments = parser.parse_args()
    print(f"seed {arguments.seed}", flush=True)
    report = run(arguments.changes, arguments.seed)
    for name, value in report._asdict().items():
        print(f"{name}: {dict(value) if isinstance(value, Counter) else sorted(value)}")
    return 0 if report.is_good else 1


if __name__ == "__main__":
    sys.exit(main())
