"""Measures how long a client waits in situations that random faults seldom reach:

    python -m tests.jepsen.delays

These promises are times, so the machine must be idle. A full `make jepsen` ends with them. The tests in `tests/faults`
run some of the same scenarios, and check only what is true on a busy machine, too."""

from __future__ import annotations

import asyncio
import json
import signal
import socket
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from http.client import HTTPException
from pathlib import Path
from typing import Final

import pytest

from bench.noise.draws import Draw
from etcdpy.client import v3
from etcdpy.recovery.moments import SECOND, now
from etcdpy.testing.process import Process
from tests.jepsen.checks.noise import promise_kept
from tests.jepsen.noise import on_new_cluster
from tests.jepsen.verdict import Verdict, violated
from tests.support import hanging_disk
from tests.support.cluster import Cluster, Member, catch_up, eventually
from tests.support.fake_docker import FakeDocker
from tests.support.follow import Follow
from tests.support.forking import ETCDPYCTL
from tests.support.grpc_client import GrpcClient, GrpcError
from tests.support.http_fakes import request_bytes
from tests.support.v3 import ADMINISTRATOR, call

LEASE: Final = 7
RENEWAL_PAUSE_SECONDS: Final = 0.1
DOCKERS_SECONDS: Final = 10
"""Docker kills a process so long after SIGTERM."""
LOGIN_BURST: Final = Draw("login", "grpc", "burst", 1, 64, "user", "leader", tokens="jwt")


def measure(*, slow_links: bool) -> Iterator[tuple[str, Verdict]]:
    """Each check with its verdict. `slow_links` need toxiproxy."""
    for role in ("leader", "follower") if slow_links else ():
        renewals = partial(renewals_beside_bulk_puts, role, ttl=2)
        yield f"renewals beside bulk puts at the {role}", judge(renewals, limit=1)
    for role, limit in (("leader", 4), ("follower", 1)):
        renewals = partial(renewals_beside_a_hanging_disk, role, ttl=3, count=60)
        yield f"renewals at a {role} whose disk hangs", judge(renewals, limit)
    yield "a write while the leader's disk hangs", judge(lambda: [write_beside_a_hanging_leader(keys=100_000)], limit=7)
    for role in ("leader", "follower"):
        yield f"the stop of a {role} beside a stalled upload", judge(partial(_stop, role), DOCKERS_SECONDS)
    yield "the median lag of a backup at 1,000 writes/s", judge(_backup_lag, limit=1)
    yield "from a container's start to its entry", judge(lambda: asyncio.run(_registrations()), limit=1)
    yield "a burst of first logins with JWTs", promise_kept(on_new_cluster(LOGIN_BURST, 3)[0])


def judge(scenario: Callable[[], Sequence[float]], limit: float) -> Verdict:
    """The scenario returns seconds. It raises if it sees another promise broken, such as that of a lease."""
    try:
        longest = max(scenario())
    except pytest.skip.Exception as missing:
        return Verdict("void", str(missing))
    except (AssertionError, GrpcError, TimeoutError) as broken:
        return violated(repr(broken))
    return Verdict("passed" if longest < limit else "violated", f"{longest:.2f} s, allowed {limit:g} s")


# Renewals


def _renewals(client: GrpcClient, is_over: Callable[[list[float]], bool]) -> list[float]:
    """Returns their latencies."""
    stream, latencies = client.stream("LeaseKeepAlive"), list[float]()
    while not is_over(latencies):
        begun = time.monotonic()
        stream.send({"ID": LEASE})
        assert stream.receive().get("TTL"), "the lease has ended"
        latencies.append(time.monotonic() - begun)
        time.sleep(RENEWAL_PAUSE_SECONDS)
    stream.cancel()
    return latencies


def renewals_beside_bulk_puts(bulk_at: str, ttl: int, flags: Sequence[str] = ()) -> list[float]:
    """The links between the members need four seconds for the puts. Returns the latency of each renewal that has begun
    between the first response to a put and the last."""

    async def limit(toxiproxy):
        for proxy in (await toxiproxy.proxies()).values():
            await proxy.add("bandwidth", stream="upstream", rate=3000)

    with Cluster(toxiproxy=True, flags=flags) as cluster, ThreadPoolExecutor(400) as pool:
        cluster.network.run(limit)
        leader, follower = cluster.leader, cluster.followers[0]
        bulk_url = (leader if bulk_at == "leader" else follower).endpoint
        with GrpcClient(follower.endpoint) as holder, GrpcClient(bulk_url) as bulk:
            holder.call("LeaseGrant", {"ID": LEASE, "TTL": ttl})
            puts = [pool.submit(bulk.call, "Put", {"key": b"bulk", "value": bytes(30_000)}) for _ in range(400)]
            eventually(lambda: any(put.done() for put in puts), "first put")
            latencies = _renewals(holder, lambda _: all(put.done() for put in puts))
        assert [put.exception() for put in puts] == [None] * len(puts)
        assert cluster.leader is leader, "the puts have caused an election"
    return latencies


def renewals_beside_a_hanging_disk(role: str, ttl: int, count: int) -> list[float]:
    """Users change meanwhile, so a follower is behind. The stream opens during the hang. Returns the latencies."""
    with Cluster(start=False) as cluster:
        hanging_disk.prepare(cluster)
        cluster.start()
        leader = cluster.leader
        member = leader if role == "leader" else next(one for one in cluster.members if one is not leader)
        for path, message in ADMINISTRATOR:
            call(leader, path, message)
        token = call(leader, "auth/authenticate", {"name": "root", "password": "other"})["token"]
        catch_up(cluster)
        with GrpcClient(leader.endpoint, token) as admin, GrpcClient(member.endpoint, token) as holder:
            admin.call("LeaseGrant", {"ID": LEASE, "TTL": ttl})
            admin.call("Put", {"key": b"lock", "lease": LEASE})
            with hanging_disk.hanging(cluster, member):
                if role == "follower":
                    admin.call("Put", {"key": b"a"})
                    admin.call("RoleAdd", {"name": "new"})
                latencies = _renewals(holder, lambda latencies: len(latencies) == count)
            assert admin.call("Range", {"key": b"lock"}).get("count") == 1, "the lease has ended"
    return latencies


# A leader whose disk hangs


def write_beside_a_hanging_leader(keys: int) -> float:
    """Forty clients delete all keys, so the members expect much work. Returns the seconds until a write succeeds."""
    with Cluster(start=False) as cluster, ExitStack() as stack:
        hanging_disk.prepare(cluster)
        cluster.start()
        with GrpcClient(cluster.leader.endpoint) as client:
            for first in range(0, keys, 125):
                puts = [{"request_put": {"key": b"k%d" % number}} for number in range(first, first + 125)]
                client.call("Txn", {"success": puts})
        leader = cluster.leader
        others = [member for member in cluster.members if member is not leader]
        connections = [stack.enter_context(closing(leader.connection())) for _ in range(40)]
        for connection in connections:
            connection.request("POST", "/v3/kv/range", '{"key": "YQ=="}')
            connection.getresponse().read()
        with hanging_disk.hanging(cluster, leader):
            leader.pause()  # so that it gets all requests at once
            for connection in connections:
                connection.request("POST", "/v3/kv/deleterange", '{"key": "aw==", "range_end": "bA=="}')
            leader.resume()
            begun = time.monotonic()
            call(others[0], "kv/put", {"key": "a"})
            return time.monotonic() - begun


# A stop


@contextmanager
def stalled_upload(member: Member) -> Iterator[None]:
    with socket.create_connection((member.address, member.port)) as client:
        client.sendall(request_bytes("PUT", "/v2/keys/a", "value=1")[:-1])
        assert member.request("GET", "/version").status == 200  # so it has the earlier bytes, too
        yield


def _stop(role: str) -> list[float]:
    """Three kinds of clients know only this member, and their TTL is shorter than its stop."""

    def renew_in_one_stream() -> None:
        with GrpcClient(member.endpoint) as client, suppress(GrpcError):
            _renewals(client, lambda _: False)

    def renew_in_new_connections() -> None:
        with suppress(OSError, HTTPException):
            while True:
                member.request("POST", "/v3/lease/keepalive", f'{{"ID": {of_gateway}}}')
                time.sleep(RENEWAL_PAUSE_SECONDS)

    ttl, of_gateway = 3, LEASE + 1
    with ThreadPoolExecutor() as pool, Cluster(3) as cluster, ExitStack() as stack:
        member, other = cluster.leader if role == "leader" else cluster.followers[0], cluster.followers[1]
        client = v3.Client(member.endpoint, timeout=1, discover=False)
        stack.enter_context(suppress(v3.Unavailable, v3.LeaseLost))  # at the end, its member is gone
        of_python = stack.enter_context(stack.enter_context(client).lease(ttl=ttl)).id
        for lease, renew in ((LEASE, renew_in_one_stream), (of_gateway, renew_in_new_connections)):
            call(member, "lease/grant", {"ID": lease, "TTL": ttl})
            pool.submit(renew)
        with stalled_upload(member):
            begun = time.monotonic()
            member.send(signal.SIGTERM)
            eventually(lambda: not member.is_running, "exit")
            seconds = time.monotonic() - begun
        assert member.exit_status == 0, f"exit code {member.exit_status}"
        alive = {int(one["ID"]) for one in call(other, "lease/leases", {}).get("leases", [])}
        assert alive == {LEASE, of_gateway, of_python}, "a lease has ended"
    return [seconds]


# Programs beside the cluster


def write_1000_a_second(member: Member, seconds: int, five_times_a_second: Callable[[], object] = bool) -> None:
    def write(number: int) -> None:
        with closing(member.connection()) as connection:
            for turn in range(50 * seconds):
                time.sleep(max(0, begun + turn / 50 + number / 1000 - time.monotonic()))
                connection.request("POST", "/v3/kv/put", json.dumps({"key": f"{number:04}", "value": "v" * 340}))
                assert b"revision" in connection.getresponse().read()
                if number == turn % 10 == 0:
                    five_times_a_second()

    begun = time.monotonic()
    with ThreadPoolExecutor(20) as pool:
        list(pool.map(write, range(20)))


def _backup_lag() -> list[float]:
    lags: list[int] = []
    with Cluster(1) as cluster, Follow(cluster.endpoints, cluster.directory) as follow:
        follow.catch_up()
        write_1000_a_second(cluster.members[0], 10, lambda: lags.append(now() - follow.spans[0].last.time))
    return [statistics.median(lags) / SECOND]


async def _registrations() -> list[float]:
    """The entries are those that CoreDNS reads. The first one waits for the registrar's start, and doesn't count."""
    docker, seconds = FakeDocker(), []
    with Cluster(1) as cluster, cluster.client_v3() as etcd, tempfile.TemporaryDirectory() as folder:
        runner, registrar = await docker.serve(Path(folder, "sock")), Process("registrar", cluster.directory)
        uri = cluster.endpoints[0].replace("http", "etcd")
        registrar.command = [ETCDPYCTL, "registrar", "--format=coredns", "-ip=127.0.0.1", uri]
        registrar.environment["DOCKER_HOST"] = f"unix://{folder}/sock"
        registrar.start()
        try:
            for number in range(10):
                begun = time.monotonic()
                docker.start(f"web{number}")
                await asyncio.to_thread(eventually, lambda known=number: etcd.count("/skydns/") > known, "entry")
                seconds.append(time.monotonic() - begun)
        finally:
            registrar.kill()
            docker.end()
            await runner.cleanup()
    return seconds[1:]


if __name__ == "__main__":
    for check, verdict in measure(slow_links=True):
        print(verdict.line(check), flush=True)
