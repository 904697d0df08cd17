"""The clients, `etcdpyctl` and the registry's programs reach a member by its name while DNS misbehaves."""

import asyncio
import itertools
import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import dns.exception
import dns.message
import dns.query
import pytest
from aiohttp import web

from etcdpy.client import EtcdError
from etcdpy.recovery.archive.folder import Survey
from etcdpy.recovery.moments import now
from tests.support.cluster import eventually
from tests.support.fake_docker import FakeDocker
from tests.support.forking import ETCDPYCTL
from tests.support.named_hosts import NamedCluster, NamedNetwork, why_impossible

pytestmark = [pytest.mark.skipif(why_impossible() is not None, reason=str(why_impossible())), pytest.mark.timeout(300)]

DOCKER = "docker.etcd.test"
GONE = "gone.etcd.test"
SECONDS = 60
HANGING = "timeout:30 attempts:5"
"""Without an answer, a look-up lasts 150 s, which is longer than any test waits."""
PATIENT_ETCDPYCTL = """
import runpy
from etcdpy.registry import addresses
addresses.SLOW_DNS_SECONDS = 600
runpy.run_module("etcdpy.cli", run_name="__main__")
"""
"""It waits for DNS as long as the look-up lasts, before it chooses its own address."""
CLIENTS = """
import asyncio, signal, sys
from etcdpy.client import AsyncClient, Client, EtcdError, v3

async def read(name, kind):
    etcd = kind(sys.argv[1], ca=sys.argv[2], timeout=3)
    while True:
        try:
            found = await (etcd.get("/round") if "Async" in name else asyncio.to_thread(etcd.get, "/round"))
            print(name, found and found.value, flush=True)
        except EtcdError as error:
            print(name, error, flush=True)
        await asyncio.sleep(0.1)

async def main():
    # An exit in the middle of a task would be that task's exception, and asyncio would print its traceback.
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, sys.exit)
    kinds = {"Client": Client, "AsyncClient": AsyncClient, "v3.Client": v3.Client, "v3.AsyncClient": v3.AsyncClient}
    await asyncio.gather(*(read(name, kind) for name, kind in kinds.items()))

asyncio.run(main())
"""


@contextmanager
def docker_at(address):
    """Yields a fake daemon, its loop and its port."""
    docker, loop = FakeDocker(), asyncio.new_event_loop()
    application = web.Application()
    application.router.add_get("/{path:.*}", docker.answer)
    runner = web.AppRunner(application, handler_cancellation=True, shutdown_timeout=0.1)
    loop.run_until_complete(runner.setup())
    loop.run_until_complete(web.TCPSite(runner, address, 0).start())
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    try:
        yield docker, loop, runner.addresses[0][1]
    finally:
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.run_until_complete(runner.cleanup())
        loop.close()


class Site:
    """A member, and a laptop with all programs. Their other endpoint has a name for which DNS is always silent."""

    def __init__(self, network, cluster, docker):
        self.dns, [self.member] = network.dns, cluster.members
        self.network, self.laptop = network, network.add_host("laptop", ipv6=True)
        self._cluster, (self._docker, self._docker_loop, port) = cluster, docker
        self._rounds = (f"round{number}" for number in itertools.count())
        self._backup = network.directory / "backup"
        self.dns.set(DOCKER, network.link.gateway)
        self.dns.silence(GONE)
        endpoints = f"https://{GONE}:2379,{self.member.client_url}"
        check = [f"--address={self.member.host.name}", "--port=2379", "--check=https:/version", "--interval=0.2"]
        commands = {
            "clients": [sys.executable, "-c", CLIENTS, endpoints, cluster.ca],
            "registrar": [ETCDPYCTL, "registrar", f"etcd://{endpoints.replace('https://', '')}/services"],
            "dns": [ETCDPYCTL, "dns", "--listen=0.0.0.0:8600"],
            "check": [ETCDPYCTL, "service", "run", *check, "--failures=1", "checked", "sleep", "600"],
            "own": [ETCDPYCTL, "service", "run", "--port=1", "--check=exec:true", "own", "sleep", "600"],
            "follow": [ETCDPYCTL, "snapshot", "follow", self._backup],
        }
        self.programs = {name: self.laptop.process(name, *command) for name, command in commands.items()}
        self._variables = {"ETCDCTL_ENDPOINTS": endpoints, "ETCDCTL_CACERT": str(cluster.ca)}
        for program in self.programs.values():
            program.environment |= self._variables | {"DOCKER_HOST": f"tcp://{DOCKER}:{port}"}

    def start(self):
        for program in self.programs.values():
            program.start()

    def command(self, words):
        return self.laptop.run(ETCDPYCTL, *words.split(), env=self.programs["dns"].environment)

    def wait(self, condition, what):
        def holds():
            assert not [name for name, program in self.programs.items() if not program.is_running]
            return condition()

        eventually(holds, what, SECONDS)

    def ask(self, name):
        """The addresses of a name in the zone, or None if the DNS server doesn't respond."""
        with suppress(OSError, dns.exception.Timeout):
            query = dns.message.make_query(f"{name}.services.internal", "A")
            response = dns.query.udp(query, self.laptop.fixed_address, timeout=0.2, port=8600)
            return [one.address for records in response.answer for one in records if hasattr(one, "address")]

    def all_work(self):
        """Each program handles something that is new."""
        name, moment = next(self._rounds), now()
        with self._cluster.client(timeout=SECONDS) as etcd, self._cluster.client_v3(timeout=SECONDS) as etcd_v3:
            etcd.set("/round", name)
            etcd_v3.put("/round", name)
            published = {"Ports": {"80/tcp": [{"HostIp": "0.0.0.0", "HostPort": f"80{name[-1]}"}]}}
            container = {"Config": {"Image": name}, "NetworkSettings": published}
            self._docker_loop.call_soon_threadsafe(lambda: self._docker.start(name, **container))
            log = self.programs["clients"]
            self.wait(lambda: len({line for line in log.log_text.splitlines() if name in line}) == 4, "four clients")
            self.wait(lambda: self.ask(name) == [self.laptop.address], "container in DNS")
            self.wait(lambda: self.ask("ns") == [self.laptop.address], "own address of the DNS server")
            self.wait(lambda: self.ask("own") == [self.laptop.address], "own address of a service")
            self.wait(lambda: self._is_passing(etcd), "passing check")
        self.wait(lambda: self._backup.exists() and self._backup_has(moment), "current backup")

    def stop(self):
        for program in self.programs.values():
            program.send(signal.SIGTERM)
        for name, program in self.programs.items():
            eventually(lambda program=program: not program.is_running, f"end of {name}")
            assert "Traceback" not in program.log_text, program.log_text

    def _is_passing(self, etcd):
        with suppress(EtcdError):
            return '"passing"' in etcd.get(f"/services/checked/{self.member.host.name}:checked:2379").value

    def _backup_has(self, moment):
        return any(span.last.time >= moment for span in Survey(self._backup, verifies=False).spans)


@pytest.fixture
def site():
    with (
        NamedNetwork() as network,
        NamedCluster(network, 1, tls=True, ipv6=True) as cluster,
        docker_at(network.link.gateway) as docker,
    ):
        site = Site(network, cluster, docker)
        yield site
        for name, program in site.programs.items():
            print(f"--- {name}", *dict.fromkeys(program.log_text.splitlines()), sep="\n")


def test_all_start_although_the_first_name_server_is_down_and_ipv6_is_dropped(site):
    site.laptop.configure_resolver(site.network.dead_name_server, site.dns.address)
    site.member.host.drop_ipv6()
    site.start()
    commands = ["set /a 1", "v3 put a 1", "member list", "service list", f"snapshot save {site.network.directory}/db"]
    with ThreadPoolExecutor(len(commands)) as pool:
        failed = [result for result in pool.map(site.command, commands) if result.returncode]
    site.all_work()
    assert not failed


def test_all_wait_for_a_late_name_keep_it_while_dns_is_silent_and_follow_it_when_it_moves(site):
    name = site.member.host.name
    site.dns.deny(name)
    site.laptop.configure_resolver(options="timeout:1 attempts:1")
    site.start()
    for program in site.programs.values():
        site.wait(lambda program=program: f"DNS look-up of {name} failed" in program.log_text, f"DNS in {program.log}")
    site.dns.heal(name)
    site.all_work()

    site.dns.silence()
    site.member.restart()
    site.all_work()

    site.dns.heal(name)
    site.member.host.move()
    site.all_work()

    site.laptop.configure_resolver(options=HANGING)
    site.dns.silence()
    asked = site.dns.queries(name)  # the programs ask at once after the kill, and then not for 30 s
    site.member.kill()
    site.wait(lambda: site.dns.queries(name) > asked, "look-up that hangs")
    site.stop()


def test_dns_that_is_silent_from_the_start_delays_no_stop_and_not_the_dns_server(site):
    site.laptop.configure_resolver(options=HANGING)
    site.dns.silence()
    dns_server = site.programs["dns"].command
    place = dns_server.index(str(ETCDPYCTL))
    dns_server[place : place + 1] = sys.executable, "-c", PATIENT_ETCDPYCTL
    site.start()
    result = site.command("get /a --command-timeout=0.2s")
    assert "dns has not answered for" in result.stderr.lower()
    site.wait(lambda: site.dns.queries(site.member.host.name) > len(site.programs), "look-up of each program")
    eventually(lambda: site.ask("ns") is not None, "response of the DNS server")
    site.stop()
