"""Docker daemons for tests. Each runs on a simulated host with its own name, network, processes and mounts.

with Network() as network, Daemon(network, "alpha") as alpha:
    alpha.run("web", "httpd", "-f", "-p", "80", options=["--publish=8080:80"])
    connect((alpha.address, 8080))

A simulated host consists of Linux namespaces and lives as long as its first process. That process dies with the test
run, even if the run is killed. The kernel then removes the daemon, its containers, mounts and network interfaces.
"""

from __future__ import annotations

import functools
import io
import os
import shutil
import signal
import subprocess
import tarfile
import tempfile
from collections.abc import Iterable
from pathlib import Path
from typing import Final, Self

import psutil

from etcdpy.testing.reaper import reaper
from tests.support.cluster import Cluster, eventually

IMAGE: Final = "busybox"
PACKAGES: Final = {
    "dockerd": "docker.io",
    "docker": "docker-cli",
    "busybox": "busybox-static",
    "ip": "iproute2",
    "iptables": "iptables",
}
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


@functools.cache
def why_impossible() -> str | None:
    """Why no Docker daemon can run here, or None."""
    if os.geteuid() != 0:
        return "only root can start a Docker daemon"
    for program, package in PACKAGES.items():
        if shutil.which(program) is None:
            return f"no `{program}` on PATH (apt-get install {package})"
    if not any(Path("/sys/fs/cgroup").glob("*")):
        return "no control groups in /sys/fs/cgroup, and Docker needs them"
    trial = subprocess.run(["unshare", *NAMESPACES, "--fork", "true"], capture_output=True, text=True)
    return f"no Linux namespaces: {trial.stderr.strip()}" if trial.returncode else None


class Host:
    """A simulated host without a daemon."""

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

    def command(self, *command: str) -> list[str]:
        """The command line that runs a command on this host."""
        return ["nsenter", f"--target={self.pid}", *NAMESPACES, "--", *command]

    def execute(self, *command: str) -> str:
        return _output(self.command(*command))

    def start(self, *command: str, log: Path) -> subprocess.Popen[bytes]:
        """Runs a command in the background. Its output is added to the file."""
        with log.open("ab") as output:
            self._started.append(subprocess.Popen(self.command(*command), stdout=output, stderr=output))
        return self._started[-1]

    def cut_power(self) -> None:
        """Kills all processes on the host, and returns when they have ended."""
        if self._process.returncode is None:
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

    def connect(self, host: Host) -> str:
        """Returns the host's address."""
        address = next(self._addresses)
        port = f"port{address.rpartition('.')[2]}"
        _output(["ip", "link", "add", port, *self._port, "peer", "name", "eth0", "netns", str(host.pid)])
        self._switch.execute("ip", "link", "set", port, "master", "switch", "up")
        host.execute("ip", "address", "add", f"{address}/24", "dev", "eth0")
        host.execute("ip", "link", "set", "eth0", "up")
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
        _output(["ip", "address", "add", f"{SUBNET.format(number)}1/24", "dev", name])
        _output(["ip", "link", "set", name, "up"])
        return name, SUBNET.format(number)


class Daemon:
    """A Docker daemon on a simulated host of its own. It has an image, `busybox`, with Debian's busybox-static."""

    def __init__(self, network: Network, name: str, *flags: str) -> None:
        self.host = Host(name)
        self.address = network.connect(self.host)
        """Other hosts and the tests reach published ports here."""
        self.directory = Path(tempfile.mkdtemp(prefix="docker-"))
        reaper().folder_made(self.directory)
        self.url = f"unix://{self.directory}/docker.sock"
        """For DOCKER_HOST. Processes outside the host can use it, too."""
        data = self.directory / "data"
        data.mkdir()
        self.host.execute("mount", "-t", "tmpfs", "tmpfs", str(data))
        self._pidfile = data / "pid"
        self.flags = [
            f"--host={self.url}",
            "--host=unix:///run/docker.sock",
            f"--data-root={data}/root",
            f"--exec-root={data}/exec",
            f"--pidfile={self._pidfile}",
            f"--cgroup-parent={self.directory.name}",
            "--storage-driver=vfs",
            *flags,
        ]
        """Changes count from the next start on."""

    def __enter__(self) -> Self:
        try:
            self.start()
            self.import_image()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for state in Path("/sys/fs/cgroup/freezer").glob(f"**/{self.directory.name}/**/freezer.state"):
            state.write_text("THAWED")  # a paused container can't be killed
        self.host.cut_power()
        self._remove_control_groups()
        shutil.rmtree(self.directory)
        reaper().folder_removed(self.directory)

    def start(self) -> None:
        """Returns when the daemon answers."""
        self._process = self.host.start("dockerd", *self.flags, log=self.log)
        eventually(self._answers, f"Docker daemon on {self.host.name}")

    def stop(self) -> None:
        """Stops the daemon and its containers in order."""
        self._end("TERM")

    def kill(self) -> None:
        """Kills the daemon as `kill -9` does. Its containers go on until it starts again."""
        self._end("KILL")

    @property
    def log(self) -> Path:
        return self.directory / "dockerd.log"

    def docker(self, *command: str, stdin: bytes | None = None) -> str:
        """Returns the output without the last newline."""
        return _output(["docker", "--host", self.url, *command], stdin)

    def log_of(self, container: str) -> str:
        """What it has written to stderr."""
        command = ["docker", "--host", self.url, "logs", container]
        return subprocess.run(command, capture_output=True, text=True, check=True).stderr

    def run(self, name: str, *command: str, options: Iterable[str] = ()) -> str:
        """Starts a container in the background. Returns its id."""
        # The first process of a container ignores SIGTERM, and `docker stop` would wait 10 s for it.
        return self.docker("run", "--detach", f"--name={name}", "--stop-signal=KILL", *options, IMAGE, *command)

    def import_image(self, name: str = IMAGE, *changes: str) -> None:
        """`changes` are instructions of a Dockerfile, such as `EXPOSE 80`."""
        options = [f"--change={change}" for change in changes]
        self.docker("import", *options, "-", name, stdin=_busybox())

    def _answers(self) -> bool:
        assert self._process.poll() is None, f"dockerd has ended:\n{self.log.read_text()}"
        return subprocess.run(["docker", "--host", self.url, "version"], capture_output=True).returncode == 0

    def _end(self, signal_name: str) -> None:
        self.host.execute("sh", "-c", f"kill -{signal_name} $(cat {self._pidfile})")
        self._process.wait()

    def _remove_control_groups(self) -> None:
        """The kernel keeps empty groups, and nobody is left to remove them."""
        groups = Path("/sys/fs/cgroup").glob(f"**/{self.directory.name}/**/")
        for group in sorted(groups, reverse=True):
            group.rmdir()


@functools.cache
def _busybox() -> bytes:
    """An archive with /bin/busybox and a link for each of its commands."""
    program = shutil.which("busybox")
    assert program is not None
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        tar.add(program, "bin/busybox")
        for command in {*_output([program, "--list"]).split()} - {"busybox"}:
            link = tarfile.TarInfo(f"bin/{command}")
            link.type, link.linkname = tarfile.SYMTYPE, "busybox"
            tar.addfile(link)
    return archive.getvalue()


def _output(command: list[str], stdin: bytes | None = None) -> str:
    done = subprocess.run(command, input=stdin, capture_output=True)
    assert done.returncode == 0, f"{command} exited with {done.returncode}: {done.stderr.decode()}"
    return done.stdout.decode().rstrip("\n")
