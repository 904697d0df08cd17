"""The processes of a run: three members on hosts of their own, and all other programs on a fourth host."""

from __future__ import annotations

import json
import os
import shutil
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from etcdpy import compiled
from etcdpy.compile import copy_sources
from etcdpy.testing.process import Process
from tests.soak.pacing import PASSWORD, TICK, USER, Settings
from tests.support.certificates import CLIENT
from tests.support.named_hosts import NamedCluster, NamedNetwork

PYTHON: Final = (sys.executable, "-P", "-m")
START_SECONDS: Final = 180.0
DNS_PORT, CATALOG_PORT = 8600, 8500
MEMBER_FLAGS: Final = (
    "--heartbeat-interval=100",
    "--election-timeout=3000",  # a busy machine causes no elections
    "--snapshot-count=500",
    "--auth-token-ttl=20",
    "--bcrypt-cost=4",
)
"""Snapshots and tokens come and go many times in a run."""


class Deployment:
    """`judged` are the product's processes. Each has a folder for its data, which is also its working directory, its
    home and its place for temporary files. So the folder has all files that it leaves."""

    def __init__(self, network: NamedNetwork, cluster: NamedCluster, sources: Path) -> None:
        self.cluster = cluster
        self._network, self._sources = network, sources
        self._host = network.add_host("apps")
        self._settings = Settings(
            cluster.client_urls,
            str(cluster.ca),
            cluster.client_certificate.files,
            cluster.authority.issue("", ("nameless.test",), CLIENT).files,
            str(network.directory / "docker.sock"),
            DNS_PORT,
            CATALOG_PORT,
            self._host.name,
        )
        for member in cluster.members:
            self._settle(member)
            member.command.append(f"--data-dir={self.folder(member) / 'data'}")
        self.traffic, self.clients = self._load("traffic"), self._load("clients")
        self.programs = [
            self._etcdpyctl(
                "registrar", "registrar", "--format=json,coredns", "--ttl=15", "--retry-attempts=-1", "etcd:///services"
            ),
            self._etcdpyctl("dns", "dns", f"--listen=127.0.0.1:{DNS_PORT}", f"--forward={network.dns.address}"),
            self._etcdpyctl("catalog", "catalog", f"--listen=127.0.0.1:{CATALOG_PORT}"),
            self._etcdpyctl("follow", "snapshot", "follow", "--keep=20s", "archive"),
        ]
        self.judged = [*cluster.members, *self.programs, self.clients]
        self.processes = [*self.judged, self.traffic]

    def folder(self, process: Process) -> Path:
        return self._network.directory / process.name

    def loads(self) -> dict[str, tuple[float, int, dict[str, int]]]:
        """The rate, the successes and the failures of each load."""
        reports = (self._report(process.name) for process in (self.traffic, self.clients))
        return {name: load for report in reports for name, load in json.loads(report.read_text()).items()}

    def start(self) -> None:
        for member in self.cluster.members:
            member.start()
        for member in self.cluster.members:
            self.wait_for(member, lambda member=member: member.ask("/health"))
        self._enable_authentication()
        for process in self.programs:
            process.start()
            self.wait_for(process, lambda process=process: process.log_text)
        for process in (self.clients, self.traffic):
            process.start()
            self.wait_for(process, self._report(process.name).exists)

    def wait_for(self, process: Process, is_ready) -> None:
        """Raises RuntimeError if the process ends, and TimeoutError."""
        deadline = time.monotonic() + START_SECONDS
        while process.is_running and not is_ready():
            if time.monotonic() > deadline:
                raise TimeoutError(f"{process.name} has not started within {START_SECONDS:g} s")
            time.sleep(0.5)
        if not process.is_running:
            raise RuntimeError(f"{process.name} has ended at its start")

    def _enable_authentication(self) -> None:
        with self.cluster.client_v3(timeout=START_SECONDS) as v3, self.cluster.client(timeout=START_SECONDS) as v2:
            v3.put(TICK, "")
            v2.set(TICK, "")
            v2.users.add(USER, PASSWORD)
            v2.auth.enable()
            v3.call("Auth.UserAdd", name=USER, password=PASSWORD)
            v3.call("Auth.UserGrantRole", user=USER, role="root")
            v3.call("Auth.AuthEnable")

    def _report(self, name: str) -> Path:
        return self._network.directory / f"{name}.json"

    def _load(self, name: str) -> Process:
        arguments = json.dumps(self._settings), self._report(name)
        return self._program(name, f"tests.soak.{name}", *arguments)

    def _etcdpyctl(self, name: str, *arguments: str) -> Process:
        endpoints, ca, (cert, key) = self._settings[:3]
        flags = f"--endpoints={','.join(endpoints)}", f"--cacert={ca}", f"--cert={cert}", f"--key={key}"
        process = self._program(name, "etcdpy.cli", *arguments, *flags)
        process.environment["DOCKER_HOST"] = f"unix://{self._settings.docker}"
        return process

    def _program(self, name: str, *arguments: str | Path) -> Process:
        process = self._host.process(name)
        process.command += [*PYTHON, *map(str, arguments)]
        process.environment["OPENSSL_CONF"] = str(Path(__file__).with_name("openssl.cnf"))
        self._settle(process, at=len(self._host.command()))
        return process

    def _settle(self, process: Process, at: int = 0) -> None:
        folder = self.folder(process)
        folder.mkdir()
        process.command[at:at] = ["env", f"--chdir={folder}"]
        path = os.pathsep.join(map(str, (self._sources, compiled.CHECKOUT)))
        process.environment |= {"HOME": str(folder), "TMPDIR": str(folder), "PYTHONPATH": path}
        process.environment.pop("PYTHONDONTWRITEBYTECODE", None)


@contextmanager
def deployed(checkout: Path, *, plain: bool) -> Iterator[Deployment]:
    """The processes are not started yet."""
    with (
        NamedNetwork() as network,
        NamedCluster(network, tls=True, client_certificates=True, flags=MEMBER_FLAGS, start=False) as cluster,
    ):
        sources = network.directory / "sources"
        _copy_checkout(checkout, sources, plain=plain)
        yield Deployment(network, cluster, sources)


def _copy_checkout(checkout: Path, copy: Path, *, plain: bool) -> None:
    """An edit during the run must not reach the member that restarts. And without the compiled modules, the copy runs
    as plain Python, whatever the checkout has."""
    copy_sources(checkout, copy)
    if not plain and compiled.is_fresh(checkout):
        shutil.copytree(compiled.directory(checkout), compiled.directory(copy))
