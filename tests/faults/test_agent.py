"""`etcdpyctl agent` as a program, with its member as a child process."""

import json
import os
import random
import re
import shlex
import shutil
import signal
import subprocess
import time
from contextlib import ExitStack, closing, suppress
from dataclasses import replace
from http.client import HTTPConnection

import dns.exception
import dns.message
import dns.query
import psutil
import pytest

from etcdpy.agent.directory import Directory
from etcdpy.client import Client
from tests.support.agents import new_address
from tests.support.cluster import eventually
from tests.support.etcdctl import etcdpyctl
from tests.support.forking import ETCDPYCTL
from tests.support.hosts import Host, Network, why_no_namespaces

SECONDS = 90
DNS_PORT = 8653
METRICS_PORT = 8654

pytestmark = [pytest.mark.skipif(not psutil.LINUX, reason="the agent needs Linux"), pytest.mark.timeout(400)]


class Agent:
    def __init__(self, path, name, host=None, docker=""):
        """On a loopback address, or with its defaults on a simulated host."""
        self.directory, self.log, self.host = Directory(path / name), path / f"{name}.log", host
        self.address = new_address()
        self._flags = (
            [] if host else ["--name", name, "--address", self.address, "--dns-listen", f"{self.address}:{DNS_PORT}"]
        )
        self._environment = os.environ | {"DOCKER_HOST": docker or f"unix://{path}/docker.sock"}
        self.program = [ETCDPYCTL]
        self.process = None

    def _command(self, *words):
        command = [*self.program, "agent", *words, "--dir", str(self.directory.path)]
        return self.host.command(*command) if self.host else command

    def launch(self, *flags, token=""):
        self._flags += flags
        self._environment |= {"ETCDPY_TOKEN": token} if token else {}
        with self.log.open("w") as log:
            command = self._command("run", *self._flags)
            self.process = subprocess.Popen(command, stdout=log, stderr=log, env=self._environment)
        return self

    def start(self, *flags, token=""):
        self.launch(*flags, token=token).wait_for("is ready at")
        return self

    def wait_for(self, text):
        eventually(lambda: self.process.poll() is not None or text in self.log.read_text(), text, SECONDS)
        assert text in self.log.read_text()

    def ask(self, line):
        ended = subprocess.run(self._command(*line.split()), capture_output=True, text=True, env=self._environment)
        assert ended.returncode == 0, ended.stderr
        return ended.stdout.strip()

    def client(self):
        files = self.directory
        return Client(
            f"https://{self.address}:2379",
            ca=files.authority.certificate,
            cert=files.client.certificate,
            key=files.client.key,
            timeout=30,
            discover=False,
        )

    @property
    def member(self):
        return next(iter(psutil.Process(self.process.pid).children()), None)

    def stop(self):
        """On a simulated host, where the agent is the child of `nsenter`."""
        psutil.Process(self.process.pid).children()[0].terminate()
        assert self.process.wait(SECONDS) == 0

    def end(self, number=signal.SIGKILL):
        if self.process is None or self.process.poll() is not None:
            return None
        member = self.member
        self.process.send_signal(number)
        code = self.process.wait(SECONDS)
        eventually(lambda: member is None or has_ended(member), "end of the member", SECONDS)
        return code


def has_ended(process):
    with suppress(psutil.NoSuchProcess):
        return process.status() == psutil.STATUS_ZOMBIE and process.num_threads() == 1
    return True


@pytest.fixture
def agents(tmp_path_factory):
    path = tmp_path_factory.mktemp("a")
    with ExitStack() as stack:

        def new(name):
            stack.callback((agent := Agent(path, name)).end)
            return agent

        yield new


def addresses_of(name, server, port=DNS_PORT):
    with suppress(dns.exception.Timeout):
        response = dns.query.udp(dns.message.make_query(f"{name}.services.internal", "A"), server, 2, port)
        return [record.address for records in response.answer for record in records]
    return []


def page(address, port, path):
    """Empty while the port is closed: the agent's servers start beside its readiness."""
    with suppress(ConnectionRefusedError), closing(HTTPConnection(address, port, timeout=SECONDS)) as connection:
        connection.request("GET", path)
        return connection.getresponse().read().decode()
    return ""


def catalog_at(address):
    return page(address, 8500, "/v1/catalog/services")


def test_two_hosts_from_init_to_leave(agents):
    first = agents("first").start("--init")
    token = first.ask("token")
    plain = agents("plain")
    plain.start("--join", first.address, "--metrics-listen", f"{plain.address}:{METRICS_PORT}", token=token)
    plain.wait_for(f"containers can't ask the agent at {plain.address}:{DNS_PORT}")

    with first.client() as etcd:
        etcd.set("/services/web/1", "10.1.1.1:80")
    assert eventually(lambda: addresses_of("web", plain.address), "the name", SECONDS) == ["10.1.1.1"]
    eventually(lambda: "web" in catalog_at(plain.address), "the service", SECONDS)
    assert psutil.Process(plain.process.pid).memory_info().rss < 90e6
    eventually(lambda: page(plain.address, METRICS_PORT, "/readyz") == "ok\n", "readiness without Docker", SECONDS)
    metrics = page(plain.address, METRICS_PORT, "/metrics")
    for line in ("agent_voters 1", "registrar_ready 0", "catalog_instances 1", "dns_forwarded_total 0"):
        assert f"\netcdpy_{line}" in metrics

    (killed := first.member).kill()
    first.wait_for("the member exited with code -9")
    eventually(lambda: first.member not in (None, killed), "a new member", SECONDS)
    first.end()
    eventually(lambda: "doesn't respond" in page(plain.address, METRICS_PORT, "/readyz"), "unreadiness", SECONDS)
    assert eventually(lambda: addresses_of("web", plain.address), "the name", SECONDS) == ["10.1.1.1"]
    first.start()
    assert plain.ask("leave") == "plain has left the cluster."
    assert (plain.process.wait(SECONDS), [*plain.directory.path.rglob("*")]) == (0, [])
    assert first.end(signal.SIGTERM) == 0
    logs = first.log.read_text() + plain.log.read_text()
    assert "member is stopping" in logs
    assert not re.search(f"Traceback|PRIVATE KEY|{token[-32:]}", logs)


@pytest.mark.long
def test_a_join_that_is_killed_again_and_again_never_costs_the_quorum(agents):
    """Until the new member votes: from then on, one of two voters is down."""
    dice, first = random.Random(1), agents("first").start("--init")
    second = agents("second").launch("--join", first.address, token=first.ask("token --member"))
    steps = (second.directory.state, second.directory.client.key, second.directory.roster, second.directory.peer.key)
    with first.client() as etcd:
        for step in (*steps, second.directory.data):
            eventually(step.exists, step.name, SECONDS)
            time.sleep(dice.uniform(0, 0.03))
            second.end()
            if json.loads(etcdpyctl(f"agent status -w json --dir {first.directory.path}").output)["voters"] == 1:
                etcd.set("/a", step.name)
            second.launch()
    second.wait_for("Two voters survive no failure")
    assert [(host["name"], host["role"]) for host in json.loads(second.ask("status -w json"))["hosts"]] == [
        ("first", "member"),
        ("second", "member"),
    ]


@pytest.mark.long
def test_with_authentication_an_emptied_and_a_damaged_member_replace_themselves(agents):
    def damage(data):
        for file in data.glob("member/*/*.*"):
            file.write_bytes(b"damaged" * 100)

    first = agents("first").start("--init")
    token = first.ask("token --member")
    _, third = (agents(name).start("--join", first.address, token=token) for name in ("second", "third"))
    first.ask("app add shop --prefix /shop/")
    with first.client() as etcd:
        etcd.set("/a", "1")
    for agent, harm in ((first, shutil.rmtree), (third, damage)):
        agent.end()
        harm(agent.directory.data)
        agent.start().wait_for("this member was replaced")
        with agent.client() as etcd:
            assert etcd.get("/a", quorum=True).value == "1"
        assert "1 of 3 voters may fail" in agent.ask("status")
    assert any(third.directory.data.glob("member.aside-*"))


@pytest.mark.long
def test_a_damaged_member_rejoins_although_all_peers_that_it_knew_are_gone(agents):
    first = agents("first").start("--init")
    token = first.ask("token --member")
    second, third = (agents(name).start("--join", first.address, token=token) for name in ("second", "third"))
    for agent in (third, second, first):
        agent.end()
    for file in third.directory.data.glob("member/wal/*.wal"):
        file.write_bytes(b"damaged" * 100)
    third.directory.save(replace(third.directory.joined(), voters=[new_address(), third.address]))
    third.launch().wait_for("must be replaced")
    first.launch()
    second.launch()
    third.wait_for("is ready at")


@pytest.mark.long
def test_the_members_go_back_to_a_backup(agents, tmp_path):
    first = agents("first").start("--init")
    second = agents("second").start("--join", first.address, token=first.ask("token --member"))
    variables = dict(shlex.split(line)[1].split("=", 1) for line in first.ask("env").splitlines())
    with first.client() as etcd:
        etcd.set("/a", "old")
        etcd.get("/a", quorum=True)
        assert etcdpyctl(f"snapshot save {tmp_path}/backup.db", environment=variables).code == 0
        etcd.set("/a", "new")
    for agent in (first, second):
        agent.end()
        agent.directory.data.rename(tmp_path / agent.address)
    url = f"https://{first.address}:2380"
    flags = f"--data-dir {first.directory.data} --name first --initial-cluster first={url}"
    flags += f" --initial-advertise-peer-urls {url}"
    assert etcdpyctl(f"snapshot restore {tmp_path}/backup.db {flags}").code == 0
    first.launch()
    with second.start().client() as etcd:
        assert etcd.get("/a", quorum=True).value == "old"


@pytest.mark.long
def test_the_defaults_and_a_new_address_on_simulated_hosts(tmp_path_factory):
    if reason := why_no_namespaces():
        pytest.skip(reason)
    path = tmp_path_factory.mktemp("a")
    with Network() as network, Host("one") as one, Host("two") as two, ExitStack() as stack:
        first, second = Agent(path, "one", one), Agent(path, "two", two)
        for agent, host in ((first, one), (second, two)):
            stack.callback(lambda agent=agent: agent.process and agent.process.wait())
            stack.callback(host.cut_power)
            agent.address = network.connect(host, default_route=host is one)
        first.start("--init")
        second.start("--join", first.address, token=first.ask("token --member"))
        with first.client() as etcd:
            etcd.set("/services/web/1", "10.1.1.1:80")

        def places():
            return [
                (host["name"], host["address"], host["healthy"])
                for host in json.loads(first.ask("status -w json"))["hosts"]
            ]

        assert places() == [("one", first.address, True), ("two", second.address, True)]
        moved = network.new_address()
        two.execute("sh", "-c", f"ip address del {second.address}/24 dev eth0 && ip address add {moved}/24 dev eth0")
        second.wait_for(f"is ready at {moved}")
        assert places() == [("one", first.address, True), ("two", moved, True)]
        assert eventually(lambda: addresses_of("web", moved, 53), "the name", SECONDS) == ["10.1.1.1"]
