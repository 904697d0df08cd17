"""The chapter "On several hosts" of docs/registry.md, with its own commands, on three simulated hosts."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.cluster import eventually
from tests.support.docker import Daemon, why_impossible
from tests.support.hosts import Network
from tests.support.page import Page
from tests.support.programs import program

ROOT = Path(__file__).parents[2]

pytestmark = [
    pytest.mark.skipif(why_impossible() is not None, reason=str(why_impossible())),
    pytest.mark.timeout(600),  # the test waits for the images
]


@pytest.fixture
def hosts() -> Iterator[list[Daemon]]:
    """Three hosts whose containers ask the DNS server on their host."""
    with Network() as network, ExitStack() as running:
        hosts = [
            Daemon(network, name, "--storage-driver=overlay2", "--live-restore") for name in ("alpha", "beta", "gamma")
        ]
        for host in hosts:
            host.flags.append(f"--dns={host.address}")  # as in daemon.json
            running.enter_context(host)
        yield hosts


def page_for(hosts: list[Daemon]) -> Page:
    """The chapter with the addresses of the simulated hosts."""
    page = Page("docs/registry.md", "On several hosts")
    subnet = hosts[0].address.rpartition(".")[0]
    page.text = page.text.replace("10.0.0.$number", f"{subnet}.$((number + 1))")
    for number, host in enumerate(hosts, 1):
        page.text = page.text.replace(f"10.0.0.{number}", host.address)
    compose = program("docker-compose")
    page.text = page.text.replace("docker compose", compose)
    if subprocess.check_output([compose, "version", "--short"]).startswith(b"1."):  # Debian 12 without `make programs`
        page.text = page.text.replace("--wait", "--detach")
    return page


def run(host: Daemon, directory: Path, script: str) -> str:
    return host.host.execute("env", "--unset=DOCKER_HOST", f"--chdir={directory}", "sh", "-ec", script)


def test_a_container_reaches_one_on_another_host_by_name(host: Daemon, hosts: list[Daemon], tmp_path: Path) -> None:
    page = page_for(hosts)
    (tmp_path / ".venv").symlink_to(sys.prefix)
    subprocess.run(["sh", "-ec", page.example("pki init")], cwd=tmp_path, check=True)
    host.docker("save", f"--output={tmp_path}/images.tar", "etcdpy", "registrator")
    for number, each in enumerate(hosts, 1):
        directory = tmp_path / each.host.name
        (directory / "pki").mkdir(parents=True)
        for file in (
            "ca.pem",
            *(f"{kind}-infra{number}{end}.pem" for kind in ("server", "peer") for end in ("", "-key")),
        ):
            shutil.copy(tmp_path / "hosts" / file, directory / "pki")
        shutil.copy(ROOT / "examples" / "docker-compose.yml", directory)
        (directory / "images.tar").symlink_to(tmp_path / "images.tar")
        settings = page.example("NAME=infra1").replace("NAME=infra1", f"NAME=infra{number}")
        settings += "FORWARD=127.0.0.1:5353\n"  # no query leaves the simulated hosts
        (directory / ".env").write_text(re.sub("ADDRESS=.*", f"ADDRESS={each.address}", settings))
    with ThreadPoolExecutor() as threads:
        list(threads.map(lambda each: run(each, tmp_path / each.host.name, page.example("compose up")), hosts))
    run(hosts[0], tmp_path, page.example("--publish=80:80"))
    look = page.example("http://web.services.internal").strip()
    eventually(lambda: run(hosts[1], tmp_path, f"{look} || true") == "hello", "page of `web`", seconds=60)
    tags = "curl --silent http://127.0.0.1:8500/v1/catalog/services || true"
    eventually(lambda: "traefik.enable=true" in run(hosts[1], tmp_path, tags), "tags in the catalog", seconds=60)

    hosts[0].stop()  # the containers run on, and the next daemon makes a new socket
    hosts[0].start()
    hosts[0].run("later", "httpd", "-f", options=["--publish=81:80", "--label=SERVICE_NAME=later"])
    eventually(lambda: '"later"' in run(hosts[1], tmp_path, tags), "new service after Docker's restart", seconds=60)
    eventually(lambda: run(hosts[1], tmp_path, f"{look} || true") == "hello", "page of `web`", seconds=60)
    metrics = f"curl --silent --noproxy '*' http://{hosts[0].address}:9101/metrics"
    eventually(lambda: "\netcdpy_registrar_ready 1" in run(hosts[1], tmp_path, metrics), "ready registrar")
