"""The guides for several Docker hosts in docs/services/, with their own commands, on simulated hosts."""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import dns.message
import dns.query
import pytest

from tests.docker.test_images import is_healthy
from tests.support.cluster import eventually
from tests.support.docker import Daemon, why_impossible
from tests.support.hosts import Network
from tests.support.name_server import NameServer
from tests.support.page import Page
from tests.support.programs import program

ROOT = Path(__file__).parents[2]
GUIDE = "docs/services/containers.md"
CHAPTER = "On several hosts"

pytestmark = [
    pytest.mark.skipif(why_impossible() is not None, reason=str(why_impossible())),
    pytest.mark.timeout(600),  # the test waits for the images
]


OTHER_NAME, OTHER_ADDRESS = "intranet.test", "192.0.2.7"
OWN_RESOLVER = """
echo "nameserver $0" >/run/resolv.conf
target=$(readlink -m /etc/resolv.conf)
case $target in /run/*) mkdir -p "${target%/*}" && touch "$target";; esac
mount --bind /run/resolv.conf "$target"
"""
"""With systemd, the file is a link into /run, which is empty on a new host."""
ECHO = """
import socket
server = socket.socket(type=socket.SOCK_DGRAM)
server.bind(("", 7000))
while True:
    server.sendto(*server.recvfrom(100))
"""
ASK_ECHO = """
import socket
client = socket.socket(type=socket.SOCK_DGRAM)
client.settimeout(5)
client.connect(("echo", 7000))
client.send(b"ping")
print(client.recv(100).decode())
"""
USE_STORE = """
import http.client, ssl, sys
for request in (
    ("GET", "/v2/keys/services"),
    ("PUT", "/v2/keys/intruder?value=1"),
    ("POST", "/v3/kv/range", '{"key": "YQ=="}'),
    ("POST", "/v3/kv/put", '{"key": "YQ=="}'),
):
    member = http.client.HTTPSConnection(sys.argv[1], 2379, context=ssl._create_unverified_context())
    try:
        member.request(*request)
        print(member.getresponse().status)
    except (ssl.SSLError, ConnectionResetError, BrokenPipeError):
        print("refused")
"""
"""A port that is closed or can't be reached is an error, because that would prove nothing."""


@pytest.fixture(scope="module")
def resolver(network: Network) -> Iterator[NameServer]:
    """The hosts' own, so that no query leaves the simulated network."""
    with NameServer(network.gateway) as server:
        server.set(OTHER_NAME, OTHER_ADDRESS)
        yield server


@pytest.fixture(scope="module")
def all_hosts(network: Network, resolver: NameServer) -> Iterator[list[Daemon]]:
    """Four hosts with the guide's `daemon.json`. The tests share them, because loading the image takes long."""
    with ExitStack() as running:
        names = ("alpha", "beta", "gamma", "delta")
        hosts = [Daemon(network, name, "--storage-driver=overlay2", "--live-restore") for name in names]
        for host in hosts:
            host.host.execute("sh", "-ec", OWN_RESOLVER, resolver.address)
            settings = host.directory / "daemon.json"
            text = Page(GUIDE, CHAPTER).example("dns-search").replace("10.0.0.53", resolver.address)
            settings.write_text(text)
            host.flags.append(f"--config-file={settings}")
            running.enter_context(host)
        yield hosts


@pytest.fixture
def hosts(all_hosts: list[Daemon]) -> Iterator[list[Daemon]]:
    """The first three. Their containers are removed afterwards, and a failed test shows the logs."""
    yield all_hosts[:3]
    for host in all_hosts:
        if host.host.is_on and (containers := host.docker("ps", "--all", "--format={{.Names}}").split()):
            for container in containers:
                print(f"--- {container} on {host.host.name}", host.log_of(container), sep="\n")
            host.docker("rm", "--force", *containers)


def page_for(hosts: list[Daemon], file: str, chapter: str) -> Page:
    """The chapter with the addresses of the simulated hosts."""
    page = Page(file, chapter)
    subnet = hosts[0].address.rpartition(".")[0]
    page.text = page.text.replace("10.0.0.$number", f"{subnet}.$((number + 1))")
    for number, host in enumerate(hosts, 1):
        page.text = page.text.replace(f"10.0.0.{number}", host.address)
    return page


def use_installed_compose(page: Page) -> None:
    compose = program("docker-compose")
    page.text = page.text.replace("docker compose", compose)
    if subprocess.check_output([compose, "version", "--short"]).startswith(b"1."):  # Debian 12 without `make programs`
        page.text = page.text.replace("--wait", "--detach")


def run(host: Daemon, directory: Path, script: str) -> str:
    return host.host.execute("env", "--unset=DOCKER_HOST", f"--chdir={directory}", "sh", "-ec", script)


def prints(host: Daemon, script: str, text: str) -> None:
    """Repeats the command until it succeeds with this output."""
    eventually(lambda: text in run(host, ROOT, f"{script.strip()} || true"), f"{text!r} from {script}", seconds=60)


def finds_other_names(host: Daemon) -> None:
    prints(host, f"docker run --rm busybox nslookup -type=a {OTHER_NAME}. {host.address}", OTHER_ADDRESS)


@pytest.mark.long
def test_with_the_compose_file_a_container_reaches_another_host(
    host: Daemon, hosts: list[Daemon], tmp_path: Path
) -> None:
    page = page_for(hosts, "docs/services/by-hand.md", "With Docker Compose")
    page.text += Page(GUIDE, "Health checks and a load balancer").text
    use_installed_compose(page)
    page.text = page.text.replace("docker run --rm", f"docker run --rm --dns={hosts[1].address}")  # its own step 3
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
        (directory / ".env").write_text(re.sub("ADDRESS=.*", f"ADDRESS={each.address}", settings))
    with ThreadPoolExecutor() as threads:
        list(threads.map(lambda each: run(each, tmp_path / each.host.name, page.example("compose up")), hosts))
    run(hosts[0], tmp_path, page.example("--publish=80:80"))
    look = page.example("http://web.services.internal").strip()
    eventually(lambda: run(hosts[1], tmp_path, f"{look} || true") == "hello", "page of `web`", seconds=60)
    finds_other_names(hosts[1])
    tags = "curl --silent http://127.0.0.1:8500/v1/catalog/services || true"
    eventually(lambda: "traefik.enable=true" in run(hosts[1], tmp_path, tags), "tags in the catalog", seconds=60)

    hosts[0].stop()  # the containers run on, and the next daemon makes a new socket
    hosts[0].start()
    hosts[0].run("later", "httpd", "-f", options=["--publish=81:80", "--label=SERVICE_NAME=later"])
    eventually(lambda: '"later"' in run(hosts[1], tmp_path, tags), "new service after Docker's restart", seconds=60)
    eventually(lambda: run(hosts[1], tmp_path, f"{look} || true") == "hello", "page of `web`", seconds=60)
    metrics = f"curl --silent --noproxy '*' http://{hosts[0].address}:9101/metrics"
    eventually(lambda: "\netcdpy_registrar_ready 1" in run(hosts[1], tmp_path, metrics), "ready registrar")


def addresses(host: Daemon, name: str) -> list[str]:
    """What the host's DNS server says."""
    answer = dns.query.udp(dns.message.make_query(f"{name}.services.internal", "A"), host.address, 30).answer
    return [record.to_text() for records in answer for record in records]


def has_status(host: Daemon, expected: dict[str, tuple[str, bool]]) -> None:
    """`expected` has the role of each host, and whether it is healthy."""

    def found() -> dict[str, tuple[str, bool]]:
        status = run(host, ROOT, "docker exec agent etcdpyctl agent status -w json || true")
        return {one["name"]: (one["role"], one["healthy"]) for one in json.loads(status or "{}").get("hosts", ())}

    eventually(lambda: found() == expected, f"status {expected}", seconds=120)


def test_with_one_agent_on_each_host_names_work_and_outlive_the_first_host(
    host: Daemon, hosts: list[Daemon], all_hosts: list[Daemon], tmp_path: Path
) -> None:
    """It switches a host off, so it must be the last test in this file."""
    guide = page_for(hosts, GUIDE, CHAPTER)
    alpha, beta, gamma, delta = all_hosts
    _, save = guide.example("docker build").splitlines()  # the fixture has built it, without a network
    run(host, tmp_path, save)
    with ThreadPoolExecutor() as threads:
        list(threads.map(lambda each: run(each, tmp_path, "docker load <etcdpy.tar"), hosts))

    begin, _, ask = guide.example("agent init").strip().rpartition("\n")
    run(alpha, tmp_path, begin)
    token = eventually(lambda: run(alpha, tmp_path, f"{ask} || true"), "token", seconds=60)
    for each in (beta, gamma):
        run(each, tmp_path, guide.example("--env ETCDPY_TOKEN").replace("PASTE_IT", token))
    members = {each.host.name: ("member", True) for each in hosts}
    has_status(gamma, members)
    prints(alpha, guide.example("agent status"), "1 of 3 voters may fail")

    # Names, over TCP and UDP
    serve, fetch = guide.example("http://web").splitlines()
    run(gamma, tmp_path, serve)
    eventually(lambda: addresses(beta, "web") == [gamma.address], "name of `web`", seconds=60)
    prints(beta, fetch, "hello")
    finds_other_names(beta)
    python = ("--no-healthcheck", "etcdpy", "python3", "-c")
    gamma.docker("run", "--detach", "--name=echo", f"--publish={gamma.address}:7000:7000/udp", *python, ECHO)
    for each in (beta, gamma):
        prints(each, shlex.join(["docker", "run", "--rm", *python, ASK_ECHO]), "ping")

    # A container has no certificate.
    assert beta.docker("run", "--rm", *python, USE_STORE, beta.address).split() == ["refused"] * 4
    assert beta.docker("exec", "agent", "etcdpyctl", "ls", "/").split() == ["/services"]

    # The first host is switched off. A fourth one joins without a member, and without the image.
    alpha.host.cut_power()
    assert [addresses(each, "web") for each in (beta, gamma)] == [[gamma.address]] * 2
    members["alpha"] = ("member", False)
    has_status(beta, members)
    join = guide.example("PASTE_IT etcdpyctl agent run --join " + beta.address)
    join = join.replace("PASTE_IT", run(beta, tmp_path, guide.example("--ttl")))
    delta.host.execute("mount", "-t", "tmpfs", "tmpfs", "/var/lib")
    path = f"PATH={Path(sys.executable).parent}:{os.environ['PATH']}"
    delta.host.start("env", "--unset=DOCKER_HOST", path, "sh", "-ec", join, log=tmp_path / "delta.log")
    has_status(beta, members | {"delta": ("plain", True)})
    prints(delta, fetch, "hello")
    delta.run("late", "sh", "-c", "echo late >index.html && httpd -f", options=["--publish=80:80"])
    prints(gamma, fetch.replace("//web", "//late"), "late")
    prints(beta, fetch, "hello")
    eventually(lambda: is_healthy(beta, "agent"), "healthy container of the agent", seconds=60)
