"""The guides in docs/run/, executed as written on three simulated machines with systemd."""

from __future__ import annotations

import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from examples.registry.image import make_image
from tests.docker.test_systemd import GROUPS, PACKAGES, SYSTEMD, needs_systemd
from tests.support.cluster import eventually
from tests.support.docker import Daemon, why_impossible
from tests.support.documentation import examples
from tests.support.hosts import Network

PAGES: Final = ("docs/run/agent.md", "docs/run/backups.md", "docs/run/recovery.md", "docs/run/by-hand.md")
CHAPTERS: Final = (
    "A new cluster",
    "Daily backups",
    "A rolling upgrade",
    "A lost member",
    "A lost majority",
    "A cluster from a backup",
)
NAMES: Final = ("infra1", "infra2", "infra3")
PIP: Final = "[global]\nno-index = true\nfind-links = /wheels\n"
TERMINAL: Final = "set -a; [ ! -e /etc/etcdpy/etcdpy.env ] || . /etc/etcdpy/etcdpy.env"
"""As in the guide, `etcdpyctl` gets the addresses of the cluster from this file."""

COUNT: Final = 'number=0; until [ -e "$1" ]; do "$0" set /count $number >&2; number=$((number + 1)); done'


def example_of(chapter: int, part: str) -> str:
    """The only one with this text. After the first chapter, those for the agent belong to test_agent_operations.py."""
    (found,) = (one for one in examples_of(chapter) if part in one)
    return found


def examples_of(chapter: int) -> list[str]:
    return [one for one in all_examples_of(chapter) if chapter == 1 or "agent" not in one]


def all_examples_of(chapter: int) -> list[str]:
    """A task has the same heading in the agent's guides and in the one by hand."""
    return [one for page in PAGES for one in examples(page, "sh", chapter=CHAPTERS[chapter - 1])]


class Machines:
    """Containers with the addresses of the guide. They have the wheel, the examples, and Python packages for pip."""

    def __init__(self, host: Daemon, files: Path) -> None:
        self.host = host
        self.files = files
        self.executed: set[str] = set()
        host.docker("network", "create", "--subnet=10.0.0.0/24", "--gateway=10.0.0.254", "lan")

    def start(self, name: str, image: str) -> None:
        address = f"10.0.0.{name[-1]}"
        volumes = [f"--volume={GROUPS}:{GROUPS}", f"--volume={self.files}/wheels:/wheels:ro"]
        options = ["--detach", f"--name={name}", f"--hostname={name}", "--network=lan", f"--ip={address}"]
        self.host.docker("run", *options, *SYSTEMD, *volumes, image, "/lib/systemd/systemd")
        eventually(lambda: self.execute(name, "systemctl is-system-running || true") not in ("", "offline"), "systemd")

    def execute(self, name: str, script: str) -> str:
        return self.host.docker("exec", "--workdir=/checkout", name, "sh", "-ec", script)

    def follow(self, name: str, chapter: int, part: str, token: str = "") -> str:
        """Executes the only example in this chapter that contains `part`, in a terminal that knows the cluster."""
        example = example_of(chapter, part)
        self.executed.add(example)
        return self.execute(name, f"{TERMINAL}\n{example.replace('PASTE_IT', token)}")

    def install(self, name: str) -> None:
        """A machine on which the first chapter was followed up to the start of the member."""
        self.start(name, "installed")
        self.execute(
            name, f"sed -i 's/^NAME=.*/NAME={name}/; s/^ADDRESS=.*/ADDRESS=10.0.0.{name[-1]}/' /etc/etcdpy/etcdpy.env"
        )
        self.host.docker("cp", f"{self.files}/pki", f"{name}:/etc/etcdpy/pki")
        self.execute(name, "chown -R etcdpy /etc/etcdpy; systemctl daemon-reload")

    def lose(self, *names: str) -> None:
        self.host.docker("rm", "--force", "--volumes", *names)

    def health(self, name: str) -> str:
        return self.execute(name, f"{TERMINAL}; etcdpyctl cluster-health || true")

    def wait_until_healthy(self, members: int) -> None:
        def healthy() -> bool:
            report = self.health("infra3")
            return report.count("is healthy: got healthy result") == members and report.endswith("cluster is healthy")

        eventually(healthy, f"cluster of {members} healthy members", seconds=60)


@pytest.fixture
def machines(source: Path, tmp_path: Path) -> Iterator[Machines]:
    requirements = ["--require-hashes", "--requirement", "requirements.txt"]
    pip = [sys.executable, "-m", "pip", "download", "--quiet", *requirements, f"--dest={tmp_path}/wheels"]
    subprocess.run(pip, cwd=source, check=True)
    (tmp_path / "pip.conf").write_text(PIP)
    checkout = shutil.copytree(source, tmp_path / "checkout", symlinks=True, ignore=shutil.ignore_patterns("dist"))
    wheel = ["wheel", "--quiet", "--no-deps", "--no-build-isolation", "--wheel-dir=dist", "."]
    subprocess.run([sys.executable, "-m", "pip", *wheel], cwd=checkout, check=True)  # `make wheel` takes too long
    with Network() as network, Daemon(network, "operations", "--storage-driver=overlay2") as host:
        make_image("systemd", (*PACKAGES, "python3-venv", "grep"), docker=host.url)
        machines = Machines(host, tmp_path)
        machines.host.docker("run", "--detach", "--name=empty", "systemd", "sleep", "infinity")
        machines.host.docker(
            "exec", "empty", "sh", "-c", "mkdir -p /root /usr/local/bin /var/backups; touch /etc/passwd /etc/group"
        )
        machines.host.docker("cp", str(tmp_path / "pip.conf"), "empty:/etc/pip.conf")
        machines.host.docker("exec", "empty", "mkdir", "/checkout")
        for folder in ("dist", "examples"):
            machines.host.docker("cp", str(checkout / folder), "empty:/checkout")
        machines.host.docker("commit", "empty", "machine")
        yield machines


def follow_the_way_with_the_agent(machines: Machines) -> None:
    """With two machines, of which the first is installed. They have no Docker. Both are gone afterwards."""
    machines.start("infra2", "installed")
    token = machines.follow("infra1", 1, "agent init").splitlines()[-1]
    machines.follow("infra2", 1, "--join", token)
    shown = machines.follow("infra2", 1, "agent status")
    assert "Two voters survive no failure" in shown
    assert shown.endswith("hello")
    assert "TOTAL KEYS" in machines.follow("infra2", 2, "snapshot status")
    machines.execute("infra1", "systemctl restart etcdpy-agent")
    assert machines.execute("infra2", f"{TERMINAL}; etcdpyctl get --quorum /greeting") == "hello"
    for name in ("infra2", "infra1"):
        result = machines.execute(name, "systemctl stop etcdpy-agent; systemctl show --property=Result etcdpy-agent")
        assert result == "Result=success", machines.execute(name, "journalctl --unit=etcdpy-agent")
    machines.lose("infra1", "infra2")


@pytest.mark.long
@pytest.mark.timeout(900)
@pytest.mark.skipif(why_impossible() is not None, reason=str(why_impossible()))
@needs_systemd
def test_from_three_empty_machines_to_a_recovered_cluster(machines: Machines, tmp_path: Path) -> None:
    # 1. A new cluster. The other machines are installed with the same commands, so they are copies of the first one.
    machines.start("infra1", "machine")
    machines.follow("infra1", 1, "pip install")
    machines.host.docker("commit", "infra1", "installed")
    follow_the_way_with_the_agent(machines)
    machines.start("infra1", "installed")
    machines.follow("infra1", 1, "pki init")
    machines.host.docker("cp", "infra1:/etc/etcdpy/pki", str(tmp_path))
    assert not (tmp_path / "pki" / "ca-key.pem").exists()
    machines.lose("infra1")
    for name in NAMES:
        machines.install(name)
    starting = [
        subprocess.Popen(["docker", "--host", machines.host.url, "exec", name, "sh", "-ec", example])
        for name in NAMES
        for example in [example_of(1, "--now etcdpy-member")]
    ]
    machines.executed.add(example_of(1, "--now etcdpy-member"))
    assert [process.wait() for process in starting] == [0, 0, 0]
    assert machines.follow("infra2", 1, "cluster-health").endswith("hello")

    # 2. Daily backups
    machines.follow("infra1", 2, "backup.timer")
    assert "TOTAL KEYS" in machines.follow("infra1", 2, "snapshot status")
    machines.host.docker("cp", "infra1:/var/lib/etcdpy-backup", str(tmp_path))
    (backup,) = (tmp_path / "etcdpy-backup").iterdir()

    # 3. A rolling upgrade. No write is refused. One that reaches a member just when it stops has an unknown result.
    ctl = Path(sys.executable).with_name("etcdpyctl")
    endpoints = ",".join(f"https://10.0.0.{number}:2379" for number in (1, 2, 3))
    settings = [f"ETCDCTL_ENDPOINTS={endpoints}", f"ETCDCTL_CA_FILE={tmp_path}/pki/ca.pem"]
    log = tmp_path / "writer.log"
    writer = machines.host.host.start("env", *settings, "sh", "-c", COUNT, str(ctl), f"{tmp_path}/enough", log=log)
    for name in NAMES:
        machines.follow(name, 3, "pip install")
    assert writer.poll() is None, log.read_text()
    (tmp_path / "enough").touch()  # a signal would end only `nsenter`
    writer.wait(60)
    errors = [line for line in log.read_text().splitlines() if not line.isdecimal()]
    assert set(errors) <= {"Error:  the write may have happened"}
    assert len(errors) <= len(NAMES)

    # 4. A lost member
    machines.lose("infra3")
    machines.install("infra3")
    machines.follow("infra3", 4, "member rebuild")
    machines.wait_until_healthy(3)

    # 5. A lost majority
    machines.lose("infra1", "infra2")
    machines.follow("infra3", 5, "FORCE_NEW_CLUSTER")
    machines.wait_until_healthy(1)
    add = example_of(5, "member add")
    for number, name in enumerate(("infra1", "infra2"), start=2):
        machines.install(name)
        for_this_one = add.replace("infra1", name).replace("10.0.0.1", f"10.0.0.{name[-1]}")
        machines.execute("infra3", f"{TERMINAL}\n{for_this_one}")
        machines.follow(name, 5, "INITIAL_CLUSTER_STATE")
        machines.wait_until_healthy(number)
    machines.executed.add(add)
    assert machines.execute("infra2", f"{TERMINAL}; etcdpyctl get /greeting") == "hello"

    # 6. A cluster from a backup
    machines.lose("infra1")
    machines.install("infra1")
    restore = example_of(6, "snapshot restore")
    for name in NAMES:
        machines.host.docker("cp", str(backup), f"{name}:/var/backups/etcdpy.db")
        machines.execute(name, "sed -i /INITIAL_CLUSTER_STATE/d /etc/etcdpy/etcdpy.env")
    restoring = [
        subprocess.Popen(["docker", "--host", machines.host.url, "exec", name, "sh", "-ec", restore]) for name in NAMES
    ]
    machines.executed.add(restore)
    assert [process.wait() for process in restoring] == [0, 0, 0]
    machines.wait_until_healthy(3)
    assert machines.execute("infra1", f"{TERMINAL}; etcdpyctl ls /") == "/greeting"

    assert {example for chapter in range(1, len(CHAPTERS) + 1) for example in examples_of(chapter)} == machines.executed
