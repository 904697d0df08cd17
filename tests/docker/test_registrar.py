"""`etcdpyctl registrar` with a real Docker daemon. Each complaint about registrator is a test here."""

from __future__ import annotations

import json
import os
import shutil
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from itertools import islice
from pathlib import Path
from typing import TypeAlias

import pytest

from etcdpy.client import Client, Event, KeyNotFound
from etcdpy.testing import Cluster
from tests.docker import restless
from tests.support.cluster import eventually
from tests.support.docker import Daemon, why_impossible
from tests.support.hosts import Network

pytestmark = pytest.mark.skipif(why_impossible() is not None, reason=str(why_impossible()))

HOST = socket.gethostname()
SLEEP = ("sleep", "1000")

Start: TypeAlias = "Callable[..., subprocess.Popen[bytes]]"


@pytest.fixture(scope="module")
def machine() -> Iterator[Daemon]:
    with Network() as network, Daemon(network, "alpha") as daemon:
        yield daemon


@pytest.fixture
def docker(machine: Daemon) -> Iterator[Daemon]:
    yield machine
    if containers := machine.docker("ps", "--all", "--quiet").split():
        machine.docker("rm", "--force", *containers)


@pytest.fixture
def start(etcd: Client, docker: Daemon) -> Iterator[Start]:
    """Starts a registrar, by default with the prefix /services."""
    started = []

    def start(
        *flags: str, uri: str = f"etcd://{members(etcd)}/services", **environment: str
    ) -> subprocess.Popen[bytes]:
        command = [str(Path(sys.executable).with_name("etcdpyctl")), "registrar", "-ip", docker.address, *flags]
        variables = {**os.environ, "DOCKER_HOST": docker.url, **environment}
        process = subprocess.Popen([*command, uri], env=variables)
        started.append(process)
        return process

    yield start
    for process in started:
        process.kill()
        process.wait()


def members(etcd: Client) -> str:
    """`HOST:PORT` of each member, separated by commas."""
    return ",".join(url.partition("://")[2] for member in etcd.members() for url in member.client_urls)


def entries(etcd: Client, directory: str = "/services") -> dict[str, str]:
    """`NAME/ID` and the value of each entry."""
    try:
        services = etcd.get(directory, recursive=True, quorum=True).nodes
    except KeyNotFound:
        return {}
    return {node.key.removeprefix(f"{directory}/"): node.value or "" for one in services for node in one.nodes}


def becomes(etcd: Client, expected: dict[str, str]) -> None:
    try:
        eventually(lambda: entries(etcd) == expected, "entries")
    except TimeoutError:
        assert entries(etcd) == expected


def test_a_container_is_found_and_gone_with_its_events(etcd: Client, docker: Daemon, start: Start) -> None:
    """The TTL and the time between two full comparisons are a minute, and no test waits that long."""
    docker.run("first", "httpd", "-f", options=["--publish=8080:80"])
    start()
    first = {f"busybox/{HOST}:first:80": f"{docker.address}:8080"}
    becomes(etcd, first)
    socket.create_connection((docker.address, 8080)).close()
    docker.run("second", *SLEEP, options=["--publish=8081:80", "--label=SERVICE_NAME=web"])
    becomes(etcd, first | {f"web/{HOST}:second:80": f"{docker.address}:8081"})
    docker.docker("kill", "second")
    becomes(etcd, first)


def entry(docker: Daemon, container: str, port: int = 8080) -> dict[str, str]:
    """The entry of a container that `run` has started."""
    return {f"busybox/{HOST}:{container}:80": f"{docker.address}:{port}"}


def run(docker: Daemon, container: str, *options: str, port: int = 8080) -> dict[str, str]:
    """Starts a container and returns its entry."""
    docker.run(container, *SLEEP, options=[f"--publish={port}:80", *options])
    return entry(docker, container, port)


def test_the_entry_is_gone_before_a_stopping_container(etcd: Client, docker: Daemon, start: Start) -> None:
    """Otherwise clients still connect to the container while it finishes its work."""
    busy = run(docker, "busy", "--stop-signal=TERM", "--stop-timeout=1")
    first = start()
    becomes(etcd, busy)
    docker.docker("kill", "--signal=TERM", "busy")  # the first process of a container ignores it
    becomes(etcd, {})
    first.kill()
    start("-resync=1")
    other = run(docker, "other", port=8081)
    becomes(etcd, other)
    assert len(docker.docker("ps", "--quiet").split()) == 2
    docker.docker("restart", "--time=0", "busy")
    becomes(etcd, busy | other)


def test_other_signals_change_nothing(etcd: Client, docker: Daemon, start: Start) -> None:
    (key,) = proxy = run(docker, "proxy")
    start()
    becomes(etcd, proxy)
    created = etcd.get(f"/services/{key}").created_index
    docker.docker("kill", "--signal=HUP", "proxy")
    becomes(etcd, proxy | run(docker, "next", port=8081))
    assert etcd.get(f"/services/{key}").created_index == created


def test_paused_containers(etcd: Client, docker: Daemon, start: Start) -> None:
    web = run(docker, "web")
    start()
    becomes(etcd, web)
    docker.docker("pause", "web")
    becomes(etcd, {})
    docker.docker("unpause", "web")
    becomes(etcd, web)


def test_docker_decides_about_health(etcd: Client, docker: Daemon, start: Start) -> None:
    """A container whose first check has not succeeded yet is critical, too."""
    check = ("--health-cmd=test -e /ok", "--health-interval=0.2s", "--health-retries=1")
    labels = ("--label=SERVICE_TAGS=a,b", "--label=SERVICE_REGION=us2")
    run(docker, "web", *check, *labels)
    first = start("--format", "json")

    def health() -> str:
        return json.loads(*entries(etcd).values())["health"] if entries(etcd) else ""

    eventually(lambda: health() == "critical", "critical entry")
    docker.docker("exec", "web", "touch", "/ok")
    eventually(lambda: health() == "passing", "passing entry")
    (value,) = entries(etcd).values()
    assert (
        json.loads(value).items() >= {"address": docker.address, "port": 8080, "protocol": "tcp", "host": HOST}.items()
    )
    assert json.loads(value).items() >= {"tags": ["a", "b"], "attributes": {"region": "us2"}}.items()
    docker.docker("exec", "web", "rm", "/ok")
    eventually(lambda: health() == "critical", "critical entry")
    first.kill()  # otherwise two registrars would write the same key
    start()
    becomes(etcd, {})
    docker.docker("exec", "web", "touch", "/ok")
    becomes(etcd, entry(docker, "web"))


@pytest.mark.skipif(shutil.which("docker-compose") is None, reason="no `docker-compose` on PATH")
def test_what_compose_and_other_tools_put_into_a_container(
    etcd: Client, docker: Daemon, start: Start, tmp_path: Path
) -> None:
    image = docker.docker("image", "inspect", "--format={{.Id}}", "busybox")
    service = {"image": image, "command": SLEEP, "stop_signal": "KILL", "expose": ["21100-21110"], "ports": ["8080:80"]}
    service |= {"environment": ["SERVICE_PASSWORD_DB=hunter2"], "labels": ["container=other", "exitCode=none"]}
    (tmp_path / "compose.yml").write_text(json.dumps({"services": {"shop": service | {"network_mode": "bridge"}}}))
    start("--format=json")
    compose = ["env", f"DOCKER_HOST={docker.url}", "docker-compose", f"--file={tmp_path}/compose.yml", "-p", "a"]
    subprocess.run([*compose, "up", "--detach"], check=True)
    eventually(lambda: [key.partition("/")[0] for key in entries(etcd)] == ["shop"], "entry")
    assert "hunter2" not in str(entries(etcd))
    subprocess.run([*compose, "kill"], check=True)
    becomes(etcd, {})


@pytest.mark.skipif(shutil.which("docker-compose") is None, reason="no `docker-compose` on PATH")
def test_compose_run_makes_no_instance(etcd: Client, docker: Daemon, start: Start, tmp_path: Path) -> None:
    service = {"image": "busybox", "command": SLEEP, "stop_signal": "KILL", "expose": ["80"], "network_mode": "bridge"}
    (tmp_path / "compose.yml").write_text(json.dumps({"services": {"shop": service | {"container_name": "shop"}}}))
    compose = ["env", f"DOCKER_HOST={docker.url}", "docker-compose", f"--file={tmp_path}/compose.yml", "-p", "a"]
    start("-internal")
    subprocess.run([*compose, "run", "--detach", "--name=once", "shop"], check=True)
    subprocess.run([*compose, "up", "--detach"], check=True)
    eventually(lambda: [*entries(etcd)] == [f"busybox/{HOST}:shop:80"], "only the service's entry")


def test_a_renamed_container(etcd: Client, docker: Daemon, start: Start) -> None:
    old = run(docker, "old")
    start()
    becomes(etcd, old)
    docker.docker("rename", "old", "new")
    becomes(etcd, entry(docker, "new"))


def test_a_container_that_changes_its_network(etcd: Client, docker: Daemon, start: Start) -> None:
    docker.docker("network", "create", "--subnet=10.77.0.0/24", "other")
    docker.run("web", *SLEEP, options=["--expose=80"])
    start("-internal")
    eventually(lambda: [*entries(etcd).values()][0:1] == ["172.17.0.2:80"], "address in the default network")
    docker.docker("network", "disconnect", "bridge", "web")
    becomes(etcd, {})
    docker.docker("network", "connect", "other", "web")
    becomes(etcd, {f"busybox/{HOST}:web:80": "10.77.0.2:80"})


@pytest.mark.parametrize("ttl", ["0", pytest.param("60", marks=pytest.mark.long)])
def test_what_ended_while_no_registrar_was_running(etcd: Client, docker: Daemon, start: Start, ttl: str) -> None:
    run(docker, "dead")
    run(docker, "chosen", "--label=SERVICE_ID=chosen-1", port=8081)
    living = run(docker, "living", port=8082)
    killed = start("-ttl", ttl)
    eventually(lambda: len(entries(etcd)) == 3, "entries")
    killed.kill()
    docker.docker("rm", "--force", "dead", "chosen")
    others = {
        f"busybox/{HOST}-2:dead:80": "10.0.0.1:80",
        f"busybox/{HOST}:a:dead:80": "10.0.0.1:80",
        "busybox/chosen-10": "10.0.0.1:80",
        f"api/{HOST}:api:80": '{"address": "10.0.0.1", "port": 80}',
    }
    for key, value in others.items():
        etcd.set(f"/services/{key}", value)
    etcd.set(f"/services/old/{HOST}:old:80", "10.0.0.1:80")  # as registrator leaves it
    etcd.set(f"/services/run/{HOST}:run:80", "10.0.0.1:80", ttl=600)  # of a running process
    start()
    becomes(etcd, living | others | {f"run/{HOST}:run:80": "10.0.0.1:80"})


def test_two_daemons_on_hosts_with_the_same_name(etcd: Client, docker: Daemon, start: Start) -> None:
    """Neither registrar removes the entries of the other one."""
    one = run(docker, "one")
    start("-ttl=0")
    becomes(etcd, one)
    with Network() as network, Daemon(network, docker.host.name) as other:
        two = run(other, "two")
        registrar = start("-ttl=0", f"-ip={other.address}", DOCKER_HOST=other.url)
        becomes(etcd, one | two)
        other.docker("kill", "two")
        becomes(etcd, one)
        registrar.terminate()
        assert registrar.wait(60) == 0
    assert entries(etcd) == one


def test_an_entry_that_another_host_has_taken_over(etcd: Client, docker: Daemon, start: Start) -> None:
    run(docker, "db", "--label=SERVICE_ID=main")
    killed = start("-ttl", "0")
    becomes(etcd, {"busybox/main": f"{docker.address}:8080"})
    killed.kill()
    docker.docker("rm", "--force", "db")
    moved = {"busybox/main": "10.0.0.9:8080"}
    etcd.set("/services/busybox/main", moved["busybox/main"])
    becomes(etcd, moved)
    start()
    becomes(etcd, moved | run(docker, "next"))


def test_sigterm_removes_the_entries(etcd: Client, docker: Daemon, start: Start) -> None:
    web = run(docker, "web")
    registrar = start("-ttl=0")
    becomes(etcd, web)
    registrar.terminate()
    assert registrar.wait(60) == 0
    assert entries(etcd) == {}
    assert etcd.ls("/services/_registrars") == []


def test_a_failed_container_is_left_to_its_ttl(etcd: Client, docker: Daemon, start: Start) -> None:
    start("-deregister", "on-success", "-ttl=8", "-ttl-refresh=1")
    for name, code, port in (("good", 0, 8080), ("bad", 3, 8081)):
        docker.run(name, "sh", "-c", f"nc -l -p 80; exit {code}", options=["--rm", f"--publish={port}:80"])
    good, bad = entry(docker, "good"), entry(docker, "bad", 8081)
    becomes(etcd, good | bad)
    index = etcd.get("/").index
    for name, port in (("good", 8080), ("bad", 8081)):
        docker.docker("exec", name, "sh", "-c", "until netstat -ltn | grep -q :80; do sleep 0.1; done")
        socket.create_connection((docker.address, port)).close()
    eventually(lambda: not docker.docker("ps", "--all", "--quiet"), "end of both containers")
    for key, expires in ((min(good), False), (min(bad), True)):
        with etcd.watch(f"/services/{key}", after=index) as changes:
            end = next(changes)
        assert isinstance(end, Event)
        assert (end.action == "expire") == expires


def test_refreshes_wake_no_watcher(etcd: Client, docker: Daemon, start: Start) -> None:
    (key,) = web = run(docker, "web")
    with etcd.watch("/services", recursive=True, after=etcd.get("/").index) as changes:
        start("-ttl=60", "-ttl-refresh=1")
        becomes(etcd, web)
        first = etcd.get(f"/services/{key}").modified_index
        eventually(lambda: etcd.get(f"/services/{key}").modified_index > first + 2, "some refreshes")
        etcd.set("/services/marker", "")
        changed = [change.node.key for change in islice(changes, 2) if isinstance(change, Event)]
        assert changed == [f"/services/{key}", "/services/marker"]


def test_the_docker_daemon_restarts(etcd: Client, docker: Daemon, start: Start) -> None:
    always, once = run(docker, "always", "--restart=always"), run(docker, "once", port=8081)
    start("-ttl=6")
    becomes(etcd, always | once)
    docker.kill()
    docker.start()
    becomes(etcd, always)
    docker.stop()
    becomes(etcd, {})  # nobody can say whether the containers live
    docker.start()
    becomes(etcd, always)


def test_the_docker_daemon_is_late(
    etcd: Client, docker: Daemon, start: Start, capfd: pytest.CaptureFixture[str]
) -> None:
    late = run(docker, "late", "--restart=always")
    docker.stop()
    impatient = start("-retry-attempts", "1", "-retry-interval", "10")
    assert impatient.wait(60) == 1
    assert docker.url.removeprefix("unix://") in capfd.readouterr().err
    start("-retry-attempts", "-1", "-retry-interval", "10")
    docker.start()
    becomes(etcd, late)


def test_records_for_skydns(etcd: Client, docker: Daemon, start: Start) -> None:
    run(docker, "redis", "--label=SERVICE_ID=redis-1")
    start(uri=f"skydns2://{members(etcd)}/cluster.local")
    record = {"busybox/redis-1": f'{{"host":"{docker.address}","port":8080}}'}
    eventually(lambda: entries(etcd, "/skydns/local/cluster") == record, "record")


def test_a_cluster_with_certificates_and_users(docker: Daemon, start: Start, capfd: pytest.CaptureFixture[str]) -> None:
    """registrator knows neither, and asks a single member."""
    web = run(docker, "web")
    with Cluster(3, tls=True) as cluster, cluster.client() as etcd:
        etcd.users.add("root", "secret")
        etcd.roles.add("registrar")
        etcd.roles.grant("registrar", "/services/*", read=True, write=True)
        etcd.users.add("registrar", "open", roles=["registrar"])
        etcd.auth.enable()
        with cluster.client(username="root", password="secret") as root:
            root.roles.revoke("guest", "/*", read=True, write=True)
            uri = f"etcd://{members(root)}/services"
            cluster.members[0].kill()
            cluster.members[1].wait_until_healthy()  # after an election, if the dead one was the leader
            start("--ca-file", str(cluster.ca), uri=uri, ETCDCTL_USERNAME="registrar:open")
            becomes(root, web)
            becomes(root, web | run(docker, "next", port=8081))
            assert "trying again" not in capfd.readouterr().err


@pytest.mark.timeout(300)
def test_no_dead_instance_is_left_and_no_living_one_is_missing() -> None:
    """`python -m tests.docker.restless` makes more changes."""
    report = restless.run(changes=30, seed=1)
    assert report.is_good, report
