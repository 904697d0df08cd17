"""The images of the `Dockerfile`: a member, and the replacement of registrator."""

from __future__ import annotations

import contextlib
import os
import subprocess
import sys
from pathlib import Path
from subprocess import PIPE

import pytest

from etcdpy.client import Client, KeyNotFound
from tests.support.cluster import eventually
from tests.support.docker import Daemon, why_impossible
from tests.support.page import Page

pytestmark = [
    pytest.mark.skipif(why_impossible() is not None, reason=str(why_impossible())),
    pytest.mark.timeout(600),  # the first test waits for the builds
]


def start(host: Daemon, name: str, *options: str) -> None:
    """The example of the manual shows that the image's own interval works, which is longer."""
    host.docker("run", "--detach", f"--name={name}", "--health-interval=2s", *options)


def stop(host: Daemon, name: str) -> int:
    """Stops and removes a container, and returns its exit code. Docker kills it after 10 s: then the code is 137."""
    host.docker("stop", name)
    code = int(host.docker("inspect", "--format={{.State.ExitCode}}", name))
    host.docker("rm", name)
    return code


def is_healthy(host: Daemon, name: str) -> bool:
    return host.docker("inspect", "--format={{.State.Health.Status}}", name) == "healthy"


def test_a_member_needs_no_settings_and_keeps_its_data(host: Daemon) -> None:
    for command in (["set", "/greeting", "hello"], ["get", "/greeting"]):
        start(host, "db", "--volume=db:/etcdpy/data", "etcdpy")
        eventually(lambda: is_healthy(host, "db"), "healthy member", seconds=90)
        assert host.docker("exec", "db", "etcdpyctl", *command) == "hello"
        assert host.docker("exec", "db", "id", "-u") != "0"
        assert stop(host, "db") == 0


def test_other_machines_reach_a_member_over_https(host: Daemon, tmp_path: Path) -> None:
    """With the commands of docs/reference/run/platforms.md."""
    (tmp_path / ".venv").symlink_to(sys.prefix)
    page = Page("docs/reference/run/platforms.md", "The images")
    page.text = page.text.replace("10.0.0.1", host.address)

    def run(script: str) -> str:
        docker = {**os.environ, "DOCKER_HOST": host.url}
        done = subprocess.run(["sh", "-ec", script], cwd=tmp_path, env=docker, stdout=PIPE, text=True, check=True)
        return done.stdout

    begin, write = page.example("docker run --detach").splitlines()
    run(begin)
    eventually(lambda: is_healthy(host, "member"), "healthy member", seconds=90)
    run(write)
    assert run(page.example("docker cp")).endswith("hello\n")
    assert stop(host, "member") == 0


def test_a_member_with_the_command_line_of_etcd(host: Daemon) -> None:
    urls = ["--listen-client-urls=http://0.0.0.0:2379", f"--advertise-client-urls=http://{host.address}:2380"]
    start(host, "plain", "--publish=2380:2379", "--memory=1g", "etcdpy", "etcd", "--name=infra1", *urls)
    eventually(lambda: is_healthy(host, "plain"), "healthy member", seconds=90)
    with Client(f"http://{host.address}:2380") as etcd:
        assert etcd.members()[0].name == "infra1"
    assert f"quota={2 << 30} memory_limit={1 << 30} " in host.log_of("plain")
    assert stop(host, "plain") == 0


def test_a_member_that_wants_client_certificates_is_healthy(host: Daemon, tmp_path: Path) -> None:
    for command in (["init"], ["issue", "server", "a", "--host=a.test"]):
        subprocess.run(
            [Path(sys.executable).with_name("etcdpyctl"), "pki", *command, f"--dir={tmp_path}/pki"], check=True
        )
    subprocess.run(["chown", "-R", "2379", tmp_path / "pki"], check=True)
    flags = ["--cert-file=/tls/server-a.pem", "--key-file=/tls/server-a-key.pem", "--trusted-ca-file=/tls/ca.pem"]
    flags += ["--client-cert-auth", "--listen-client-urls=https://0.0.0.0:4001"]
    start(host, "strict", "--read-only", f"--volume={tmp_path}/pki:/tls:ro", "etcdpy", "etcd", *flags)
    eventually(lambda: is_healthy(host, "strict"), "healthy member", seconds=90)
    assert stop(host, "strict") == 0


def test_registrator_is_replaced_by_another_image(host: Daemon) -> None:
    """The options are from registrator's documentation."""
    urls = ["--listen-client-urls=http://0.0.0.0:2379", f"--advertise-client-urls=http://{host.address}:2381"]
    start(host, "etcd", "--publish=2381:2379", "etcdpy", "etcdpy", *urls)
    eventually(lambda: is_healthy(host, "etcd"), "healthy member", seconds=90)
    socket = "--volume=/run/docker.sock:/tmp/docker.sock"
    start(host, "registrator", "--net=host", socket, "registrator", "-ip", "10.0.0.1", "etcd://localhost:2381/services")
    host.run("web", "httpd", "-f", options=["--publish=8080:80", "--env=SERVICE_NAME=web"])
    with Client(f"http://{host.address}:2381") as etcd:

        def registered() -> dict[str, str | None]:
            with contextlib.suppress(KeyNotFound):
                return {node.key: node.value for node in etcd.ls("/services/web")}
            return {}

        eventually(lambda: registered() == {"/services/web/docker-host:web:80": "10.0.0.1:8080"}, "entry of `web`")
        assert stop(host, "registrator") == 0
        assert registered() == {}
    start(host, "bridged", socket, "registrator", f"etcd://{host.address}:2381/services")
    eventually(lambda: "with -ip HOST_ADDRESS" in host.log_of("bridged"), "warning of a registrar on a bridge")
    assert stop(host, "bridged") == 0
    assert stop(host, "etcd") == 0
