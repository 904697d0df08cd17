"""Simulated hosts, each with its own name, network, processes and mounts, and a network that connects them.

A simulated host consists of Linux namespaces and lives as long as its first process. That process dies with the test
run, even if the run is killed. The kernel then removes the host's processes, mounts and network interfaces.
"""

from __future__ import annotations

import os
import signal
import subprocess
from pathlib import Path
from typing import Final, Self

import psutil

from tests.support.cluster import Cluster

SUBNET: Final = "198.18.{}."
"""RFC 2544 reserves these addresses for tests of networks."""
NAMESPACES: Final = ("--mount", "--net", "--uts", "--ipc", "--pid")
INIT: Final = """
hostname $0 && mount -t tmpfs tmpfs /run && ip link set lo up && echo ready
trap exit TERM
sleep infinity & wait
"""
"""The first process of a host. `wait` also collects processes that lost their parent. When it exits, the kernel kills
all other processes on the host."""


def why_no_namespaces() -> str | None:
    trial = subprocess.run(["unshare", *NAMESPACES, "--fork", "true"], capture_output=True, text=True)
    return f"no Linux namespaces: {trial.stderr.strip()}" if trial.returncode else None


class Host:
    def __init__(self, name: str) -> None:
        self.name = name
        unshare = ["unshare", *NAMESPACES, "--fork", "--kill-child", "--mount-proc"]
        command = ["setpriv", "--pdeathsig=KILL", *unshare, "sh", "-c", INIT, name]
        self._process = subprocess.Popen(command, stdout=subprocess.PIPE)
        assert self._process.stdout is not None
        with self._process.stdout as output:
            assert output.readline() == b"ready\n", f"the simulated host {name} did not start"
        self.pid = psutil.Process(self._process.pid).children()[0].pid
        self._started: list[subprocess.Popen[bytes]] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.cut_power()

    @property
    def is_on(self) -> bool:
        return self._process.returncode is None

    def command(self, *command: str) -> list[str]:
        """The command line that runs a command on this host."""
        return ["nsenter", f"--target={self.pid}", *NAMESPACES, "--", *command]

    def execute(self, *command: str) -> str:
        return output_of(self.command(*command))

    def start(self, *command: str, log: Path) -> subprocess.Popen[bytes]:
        """Runs a command in the background. Its output is added to the file."""
        with log.open("ab") as output:
            self._started.append(subprocess.Popen(self.command(*command), stdout=output, stderr=output))
        return self._started[-1]

    def cut_power(self) -> None:
        """Kills all processes on the host, and returns when they have ended."""
        if self.is_on:
            os.kill(self.pid, signal.SIGTERM)
        for process in (*self._started, self._process):
            process.wait()


class Network:
    """Connects simulated hosts with each other and with the tests."""

    def __init__(self) -> None:
        self._switch = Host("switch")
        self._switch.execute("ip", "link", "add", "switch", "up", "type", "bridge")
        self.interface, self._subnet = self._connect_tests()
        self.gateway = f"{self._subnet}1"
        """The address under which the hosts reach the tests."""
        self._addresses = (f"{self._subnet}{number}" for number in range(2, 255))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._switch.cut_power()

    def new_address(self) -> str:
        """An address of this network that nobody has had."""
        return next(self._addresses)

    def connect(self, host: Host, *, default_route: bool = True) -> str:
        """Returns the host's address."""
        address = self.new_address()
        port = f"port{address.rpartition('.')[2]}"
        output_of(["ip", "link", "add", port, *self._port, "peer", "name", "eth0", "netns", str(host.pid)])
        self._switch.execute("ip", "link", "set", port, "master", "switch", "up")
        host.execute("ip", "address", "add", f"{address}/24", "dev", "eth0")
        host.execute("ip", "link", "set", "eth0", "up")
        if default_route:
            host.execute("ip", "route", "add", "default", "via", self.gateway)
        return address

    def publish(self, cluster: Cluster, *, scheme: str = "http") -> str:
        """Lets the hosts reach the members, from their next start on. Returns the addresses, joined with commas."""
        addresses = [f"{self.gateway}:{member.port}" for member in cluster.members]
        for member, address in zip(cluster.members, addresses, strict=True):
            url = f"{scheme}://{address}"
            member.command += [f"--listen-client-urls={member.endpoint},{url}", f"--advertise-client-urls={url}"]
        return ",".join(addresses)

    @property
    def _port(self) -> tuple[str, ...]:
        return ("netns", str(self._switch.pid), "type", "veth")

    def _connect_tests(self) -> tuple[str, str]:
        """Returns the name of a new interface, and the first three bytes of its subnet. The name reserves the subnet,
        also against other test runs."""
        for number in range(256):
            name = f"etcdpy{number}"
            command = ["ip", "link", "add", "tests", *self._port, "peer", "name", name, "netns", str(os.getpid())]
            made = subprocess.run(command, capture_output=True, text=True)
            if made.returncode == 0:
                break
        else:
            raise AssertionError(f"no free subnet: {made.stderr}")
        self._switch.execute("ip", "link", "set", "tests", "master", "switch", "up")
        output_of(["ip", "address", "add", f"{SUBNET.format(number)}1/24", "dev", name])
        output_of(["ip", "link", "set", name, "up"])
        return name, SUBNET.format(number)


def output_of(command: list[str], stdin: bytes | None = None) -> str:
    done = subprocess.run(command, input=stdin, capture_output=True)
    assert done.returncode == 0, f"{command} exited with {done.returncode}: {done.stderr.decode()}"
    return done.stdout.decode().rstrip("\n")
