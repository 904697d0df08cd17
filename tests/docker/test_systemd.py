"""The units in `examples/systemd/`, checked by systemd's own tools, and started by a real systemd in a container."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from examples.registry.image import make_image
from tests.support.cluster import eventually
from tests.support.docker import Daemon, why_impossible

ROOT = Path(__file__).parents[2]
SERVICES = ("etcdpy-member", "etcdpy-registrar", "etcdpy-dns", "etcdpy-catalog")
PROGRAMS = "/opt/etcdpy"
PACKAGES = ("systemd", "dash", "coreutils", "passwd", "python3", "dbus", "sed")
SYSTEMD = (
    *("--cap-add=SYS_ADMIN", "--security-opt=seccomp=unconfined", "--tmpfs=/run:exec", "--env=container=docker"),
    "--sysctl=net.ipv4.ip_unprivileged_port_start=1024",
)
"""What systemd needs in a container. As on a real machine, and unlike in Docker, port 53 needs a capability."""
SOCKET = "/run/docker.sock"
GROUPS = Path("/sys/fs/cgroup/systemd")
ONE_MEMBER = "s/10.0.0.1/127.0.0.1/g; s/,infra2=.*//; s/,https:.*//"
ASK = """
from dns.resolver import Resolver
resolver = Resolver(configure=False)
resolver.nameservers = ["127.0.0.1"]
print(*resolver.resolve("shop.services.internal"))
"""
EXPOSURE = 20
"""systemd's measure of a service's rights, from 0 (none) to 100 (all)."""

needs_systemd = pytest.mark.skipif(
    not (GROUPS.is_dir() and shutil.which("systemctl") and shutil.which("dbus-daemon")),
    reason=f"needs {GROUPS}, and Debian's packages systemd and dbus",
)


@pytest.mark.skipif(shutil.which("systemd-analyze") is None, reason="no `systemd-analyze` on PATH")
@pytest.mark.parametrize("service", [*SERVICES, "etcdpy-archive", "etcdpy-agent"])
def test_the_units_are_valid_and_have_few_rights(tmp_path: Path, service: str) -> None:
    shutil.copytree(ROOT / "examples" / "systemd", tmp_path / "etc" / "systemd" / "system")
    shutil.copytree("/lib/systemd/system", tmp_path / "usr" / "lib" / "systemd" / "system", symlinks=True)
    (tmp_path / PROGRAMS[1:] / "bin").mkdir(parents=True)
    for program in ("etcdpy", "etcdpyctl"):
        shutil.copy(sys.executable, tmp_path / PROGRAMS[1:] / "bin" / program)
    for check in (["verify"], ["security", "--offline=yes", f"--threshold={EXPOSURE}"]):
        command = ["systemd-analyze", *check, f"--root={tmp_path}", f"{service}.service"]
        done = subprocess.run(command, capture_output=True, text=True)
        assert (done.returncode, done.stderr) == (0, ""), done.stdout


@pytest.fixture
def machine(host: Daemon, tmp_path: Path) -> Iterator[Daemon]:
    """A Docker host with a container `machine`, whose first process is systemd. It has the files of a checkout, and
    the programs of the image `etcdpy`."""
    make_image("systemd", PACKAGES, docker=host.url)
    volumes = [f"--volume={GROUPS}:{GROUPS}", f"--volume={SOCKET}:{SOCKET}"]
    host.docker("run", "--detach", "--name=machine", *SYSTEMD, *volumes, "systemd", "/lib/systemd/systemd")
    execute(host, "mkdir /opt")
    host.docker("create", "--name=programs", "etcdpy")
    host.docker("cp", f"programs:{PROGRAMS}", str(tmp_path))
    pki = [str(Path(sys.executable).with_name("etcdpyctl")), "pki"]
    for command in (["init"], *(["issue", kind, "infra1", "--host=127.0.0.1"] for kind in ("server", "peer"))):
        subprocess.run([*pki, *command, f"--dir={tmp_path}/pki"], check=True)
    for source, target in {"etcdpy": "/opt", "pki": "/"}.items():
        host.docker("cp", str(tmp_path / source), f"machine:{target}")
    host.docker("cp", str(ROOT / "examples"), "machine:/")
    yield host
    host.docker("rm", "--force", "--volumes", "machine", "programs", "shop")


def execute(host: Daemon, script: str) -> str:
    return host.docker("exec", "machine", "sh", "-ec", script)


@pytest.mark.timeout(600)
@pytest.mark.skipif(why_impossible() is not None, reason=str(why_impossible()))
@needs_systemd
def test_systemd_runs_the_services(machine: Daemon) -> None:
    """With the commands of docs/services/by-hand.md, except for those that use the network."""
    page = (ROOT / "docs/services/by-hand.md").read_text()
    install, start = re.findall(r"```sh\n([^`]*(?:useradd|systemctl)[^`]*)```", page)
    execute(machine, f"touch /etc/passwd /etc/group; groupadd --gid=$(stat --format=%g {SOCKET}) docker")
    execute(machine, install[install.index("useradd") :])
    execute(machine, f"sed -i '{ONE_MEMBER}' /etc/etcdpy/etcdpy.env")
    execute(machine, start)
    machine.run("shop", "httpd", "-f", options=["--publish=80", "--env=SERVICE_NAME=shop"])
    eventually(
        lambda: execute(machine, f"{PROGRAMS}/bin/python3 -c '{ASK}' || true") != "", "`shop` in DNS", seconds=60
    )
    execute(machine, f"systemctl stop {' '.join(SERVICES)}")
    results = execute(machine, f"systemctl show --property=Result {' '.join(SERVICES)}")
    assert results.split() == ["Result=success"] * len(SERVICES), execute(machine, "journalctl --unit='etcdpy-*'")
