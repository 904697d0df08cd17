"""`etcdpyctl registrar` with a real Podman."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.docker.test_registrar import HOST, becomes, members
from tests.support.cluster import eventually
from tests.support.docker import _busybox, why_impossible
from tests.support.hosts import Host, Network

pytestmark = [
    pytest.mark.skipif(why_impossible() is not None, reason=str(why_impossible())),
    pytest.mark.skipif(shutil.which("podman") is None, reason="no `podman` on PATH (apt-get install podman)"),
]

PODMAN = ("podman", "--root=/run/root", "--storage-driver=vfs", "--cgroup-manager=cgroupfs", "--events-backend=file")
LIMITS = '[containers]\ndefault_ulimits = ["nofile=1024:1024", "nproc=1024:1024"]'


def test_ended_containers_and_leftovers_are_removed(etcd, tmp_path, monkeypatch):
    def podman(*words, stdin=None):
        subprocess.run(host.command(*PODMAN, "--runtime=runc", *words), input=stdin, check=True)

    def registrar():
        command = [Path(sys.executable).with_name("etcdpyctl"), "registrar", "-ip=10.0.0.1", "-ttl=0"]
        environment = {**os.environ, "DOCKER_HOST": f"unix://{socket}"}
        return subprocess.Popen([*command, f"etcd://{members(etcd)}/services"], env=environment)

    def has(*names):
        becomes(etcd, {f"busybox/{HOST}:{name}:80": f"10.0.0.1:{ports[name]}" for name in names})

    (tmp_path / "containers.conf").write_text(LIMITS)
    monkeypatch.setenv("CONTAINERS_CONF", str(tmp_path / "containers.conf"))
    socket, ports = tmp_path / "sock", {"killed": 81, "draining": 82, "leftover": 83, "living": 84}
    with Network() as network, Host("pod") as host:
        network.connect(host)
        for folder in ("/var/lib", "/dev/shm"):
            host.execute("mount", "-t", "tmpfs", "tmpfs", folder)
        podman("import", "-", "busybox", stdin=_busybox())
        host.start(*PODMAN, "--runtime=runc", "system", "service", "--time=0", f"unix://{socket}", log=tmp_path / "log")
        eventually(socket.exists, "Podman's socket")
        process = registrar()
        try:
            for name, port in ports.items():
                podman("run", "--detach", f"--name={name}", f"--publish={port}:80", "busybox", "sleep", "600")
            has(*ports)
            podman("kill", "killed")
            has("draining", "leftover", "living")
            host.start(*PODMAN, "--runtime=runc", "stop", "--time=600", "draining", log=tmp_path / "log")
            has("leftover", "living")
            process.kill()
            process.wait()
            podman("kill", "leftover")
            process = registrar()
            has("living")
            if shutil.which("catatonit"):  # Podman makes its pause image of it
                ports["member"] = 85
                podman("pod", "create", "--name=pod", "--publish=85:80")
                podman("run", "--detach", "--pod=pod", "--name=member", "busybox", "sleep", "600")
                has("living", "member")
        finally:
            process.kill()
            process.wait()
            podman("kill", "living", "draining")
            podman("pod", "rm", "--all", "--force", "--time=0")
