"""CoreDNS and a Go gRPC client find the containers of a registrar, on etcdpy and on etcd 3.6."""

import asyncio
import os
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from pathlib import Path

import dns.exception
import dns.message
import dns.query
import pytest

from etcdpy.client import v3
from tests.support.cluster import DEADLINE_SECONDS, HOST, Cluster, eventually
from tests.support.fake_docker import FakeDocker
from tests.support.ports import free_port
from tests.support.programs import program

ETCDPYCTL = str(Path(sys.executable).with_name("etcdpyctl"))
TTL = 600


@pytest.fixture(scope="module", params=["etcdpy", "etcd 3.6"])
def store(request):
    options = {} if request.param == "etcdpy" else {"program": [program("etcd", "3.6.5")]}
    with Cluster(1, flags=["--unsafe-no-fsync"], **options) as cluster:
        yield cluster


@contextmanager
def running(*command, **options):
    with subprocess.Popen(command, text=True, **options) as process:
        try:
            yield process
        finally:
            process.kill()


@pytest.fixture(scope="module")
def ask(store, tmp_path_factory):
    """Asks CoreDNS for the records of a name."""
    corefile = tmp_path_factory.mktemp("coredns") / "Corefile"

    def records(name, kind, seconds=DEADLINE_SECONDS):
        query = dns.message.make_query(name if name.endswith(".") else f"{name}.services.internal", kind)
        return {one.to_text() for found in dns.query.udp(query, HOST, seconds, port).answer for one in found}

    def responds():
        try:
            return records("nothing", "A", seconds=0.5) == set()
        except (dns.exception.Timeout, OSError):
            return False

    port = free_port()
    corefile.write_text(f"services.internal:{port} {{\nbind {HOST}\netcd {{\nendpoint {store.endpoints[0]}\n}}\n}}\n")
    with running(program("coredns"), "-quiet", "-conf", corefile):
        eventually(responds, "CoreDNS")
        yield records


def container(name, address, port):
    return {
        "Config": {"Image": "image", "Labels": {"SERVICE_NAME": name}},
        "NetworkSettings": {"Ports": {"80/tcp": [{"HostIp": address, "HostPort": str(port)}]}},
    }


async def until(condition, what):
    await asyncio.to_thread(eventually, condition, what)


async def live_and_die(store, ask, folder, stack):
    """The gRPC server in the container `web` is the store itself, which has a health service."""
    port = store.members[0].port
    client = [program("grpc-resolver", "3.6.5"), store.endpoints[0], "etcd:///services/web"]
    grpc = stack.enter_context(running(*client, stdin=subprocess.PIPE, stdout=subprocess.PIPE))

    def responder():
        print(file=grpc.stdin, flush=True)
        return grpc.stdout.readline().strip()

    docker = FakeDocker()
    docker.start("admin", **container("Admin.Web", "10.0.0.7", 8080))
    docker.start("six", **container("bücher", "2001:db8::7", 8080))
    runner = await docker.serve(folder / "docker.sock")
    command = [ETCDPYCTL, "registrar", "--format=coredns,grpc", f"-ttl={TTL}", f"-ip={HOST}", f"etcd://{HOST}:{port}"]
    environment = {**os.environ, "DOCKER_HOST": f"unix://{folder}/docker.sock"}
    registrar = stack.enter_context(running(*command, env=environment, stderr=subprocess.PIPE))
    try:
        await until(lambda: ask("admin.web", "A") == {"10.0.0.7"}, "first container")
        await until(lambda: ask("bücher", "AAAA") == {"2001:db8::7"}, "second container")
        assert responder() == "none"

        docker.start("web", **container("web", "", port))
        await until(lambda: ask("web", "A") == {HOST} and responder() == f"{HOST}:{port}", "web")
        [[_, _, found, target]] = map(str.split, ask("web", "SRV"))
        assert (int(found), ask(target, "A")) == (port, {HOST})

        registrar.kill()
        registrar.wait()
        with store.client_v3() as etcd:
            for lease in {item.lease for item in etcd.get_prefix("")}:
                assert etcd.call("Lease.LeaseTimeToLive", ID=lease)["grantedTTL"] == TTL
                etcd.leases.revoke(lease)
        await until(lambda: not ask("web", "A") and responder() == "none", "end of the entries")
        assert all("registered as" in line for line in registrar.stderr)
    finally:
        docker.end()
        await runner.cleanup()


def test_a_container_is_found_and_is_gone_with_the_lease_of_a_killed_registrar(store, ask, tmp_path):
    with ExitStack() as stack:
        asyncio.run(live_and_die(store, ask, tmp_path, stack))


def test_a_program_is_disabled_returns_after_a_lost_lease_and_leaves_nothing(store, ask):
    flags = ["--endpoints", store.endpoints[0]]
    words = ["db", "--format=coredns", "--port=5432", "--address=10.0.0.9", "--check=exec:true", "--ttl=9", *flags]
    with (
        running(ETCDPYCTL, "service", "run", *words, "--", "cat", stdin=subprocess.PIPE) as process,
        v3.Client(store.endpoints) as etcd,
    ):
        eventually(lambda: ask("db", "A") == {"10.0.0.9"}, "program")
        subprocess.run([ETCDPYCTL, "service", "disable", "db", *flags], check=True)
        eventually(lambda: not ask("db", "A"), "removal")
        subprocess.run([ETCDPYCTL, "service", "enable", "db", *flags], check=True)
        [item] = eventually(lambda: etcd.get_prefix("/skydns/"), "return")
        etcd.leases.revoke(item.lease)
        eventually(lambda: ask("db", "A"), "return after the lease")
        process.stdin.close()
        assert (process.wait(), etcd.count("")) == (0, 0)
