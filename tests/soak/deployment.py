"""The processes of a run: three members on hosts of their own, and all other programs on a fourth host. Three more
hosts have an agent each, and form a second cluster."""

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

from etcdpy.base import compiled
from etcdpy.testing.process import Process
from tests.soak.pacing import PASSWORD, TICK, USER, AgentSettings, Settings
from tests.support.certificates import CLIENT
from tests.support.named_hosts import NamedCluster, NamedHost, NamedNetwork
from tools.compile import copy_sources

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
FIRST_AGENT, BUSY_AGENT, IDLE_AGENT = "agent-member", "agent-plain", "agent-idle"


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
        names = (FIRST_AGENT, BUSY_AGENT, IDLE_AGENT) if (sources / "etcdpy" / "agent").is_dir() else ()
        self._agent_hosts = {name: network.add_host(name) for name in names}
        self.agents = {name: self._agent(name, host) for name, host in self._agent_hosts.items()}
        """None in a checkout from before 0.6.0. The first one's member is an ordinary one, and is not measured."""
        self.judged = [*cluster.members, *self.programs, self.clients, *self.agents.values()]
        self._loads = [self.traffic, self.clients]

    @property
    def processes(self) -> list[Process]:
        return [*self.judged, *(load for load in self._loads if load not in self.judged)]

    def folder(self, process: Process) -> Path:
        return self._network.directory / process.name

    def loads(self) -> dict[str, tuple[float, int, dict[str, int]]]:
        """The rate, the successes and the failures of each load."""
        reports = (self._report(process.name) for process in self._loads)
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
        if self.agents:
            self._start_agents()
        for process in reversed(self._loads):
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

    def _start_agents(self) -> None:
        """The loads need the token, so they are made here."""
        first, token = self._agent_hosts[FIRST_AGENT], ""
        for name, agent in self.agents.items():
            agent.command.append(f"--join={first.address}" if token else "--init")
            agent.environment["ETCDPY_TOKEN"] = token
            agent.start()
            self.wait_for(agent, lambda agent=agent: " is ready at " in agent.log_text)
            if not token:
                command = (*PYTHON, "etcdpy.cli", "agent", "token", "--ttl=8760h", f"--dir={self.folder(agent)}/agent")
                token = first.run(*command, env=agent.environment, timeout=START_SECONDS, check=True).stdout.strip()
            host = self._agent_hosts[name]
            guest_address = host.fixed_address if name == IDLE_AGENT else ""
            settings = AgentSettings(
                name, self._socket(name), DNS_PORT, CATALOG_PORT, host.name, first.address, token, guest_address
            )
            load = f"traffic-{name}"
            arguments = json.dumps(settings), self._report(load)
            self._loads.append(self._program(load, "tests.soak.agent_traffic", *arguments, host=host))

    def _agent(self, name: str, host: NamedHost) -> Process:
        flags = "--dir=agent", f"--address={host.address}", f"--dns-listen=127.0.0.1:{DNS_PORT}"
        process = self._program(name, "etcdpy.cli", "agent", "run", *flags, host=host)
        process.environment |= {"DOCKER_HOST": f"unix://{self._socket(name)}", "ETCD_SNAPSHOT_COUNT": "500"}
        return process

    def _socket(self, agent: str) -> str:
        return str(self._network.directory / f"{agent}.sock")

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

    def _program(self, name: str, *arguments: str | Path, host: NamedHost | None = None) -> Process:
        host = host or self._host
        process = host.process(name)
        process.command += [*PYTHON, *map(str, arguments)]
        process.environment["OPENSSL_CONF"] = str(Path(__file__).with_name("openssl.cnf"))
        self._settle(process, at=len(host.command()))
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
