"""A stop ends before Docker would kill the member, and a client that delays it costs no other client its lease."""

import contextlib
import http.client
import os
import signal
import socket
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

import pytest

from etcdpy.client import v3
from tests.support import hanging_disk
from tests.support.cluster import Cluster, eventually
from tests.support.grpc_client import GrpcClient, GrpcError
from tests.support.http_fakes import request_bytes
from tests.support.v3 import call

DOCKERS_SECONDS = 10
TTL = 3
"""Less than the delay of the stop."""
OF_STREAM, OF_GATEWAY, ABANDONED = 1, 2, 3
WITH_SHORT_DEADLINE = """
import runpy
from etcdpy.member import stop_deadline

stop_deadline.STOP_SECONDS = 1
runpy.run_module("etcdpy", run_name="__main__")
"""


@contextlib.contextmanager
def stalled_upload(member):
    url = urlsplit(member.endpoint)
    with socket.create_connection((url.hostname, url.port)) as client:
        client.sendall(request_bytes("PUT", "/v2/keys/a", "value=1")[:-1])
        assert member.request("GET", "/version").status == 200  # so it has the earlier bytes, too
        yield


def renew_in_one_stream(member):
    """As etcd's Go client does."""
    with GrpcClient(member.endpoint) as client, contextlib.suppress(GrpcError):
        stream = client.stream("LeaseKeepAlive")
        while True:
            stream.send({"ID": OF_STREAM})
            stream.receive()
            time.sleep(0.2)


def renew_in_new_connections(member):
    """As a script with curl does."""
    with contextlib.suppress(OSError, http.client.HTTPException):
        while True:
            member.request("POST", "/v3/lease/keepalive", f'{{"ID": {OF_GATEWAY}}}')
            time.sleep(0.2)


def leases_of(member):
    return {int(one["ID"]) for one in call(member, "lease/leases", {}).get("leases", [])}


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_leases_are_renewed_and_expire_while_an_upload_delays_the_stop(role):
    with ThreadPoolExecutor() as pool, Cluster(3) as cluster, contextlib.ExitStack() as stack:
        member, other = cluster.leader if role == "leader" else cluster.followers[0], cluster.followers[1]
        client = v3.Client(member.endpoint, timeout=1, discover=False)
        stack.enter_context(contextlib.suppress(v3.Unavailable, v3.LeaseLost))  # at the end, its member is gone
        of_python = stack.enter_context(stack.enter_context(client).lease(ttl=TTL)).id
        for lease in (OF_STREAM, OF_GATEWAY, ABANDONED):
            call(member, "lease/grant", {"ID": lease, "TTL": TTL})
        renewing = [pool.submit(renew, member) for renew in (renew_in_one_stream, renew_in_new_connections)]
        with stalled_upload(member):
            member.send(signal.SIGTERM)
            assert member.wait(DOCKERS_SECONDS) == 0
        assert leases_of(other) == {OF_STREAM, OF_GATEWAY, of_python}
        for one in renewing:
            one.result()


def test_a_member_whose_disk_hangs_exits_at_the_deadline():
    with Cluster(1, start=False) as cluster:
        hanging_disk.prepare(cluster)
        cluster.start()
        (member,) = cluster.members
        member.put("/a", value="1")
        with hanging_disk.hanging(cluster, member):
            with pytest.raises(TimeoutError):
                member.request("PUT", "/v2/keys/b", "value=1", seconds=0.2)
            member.send(signal.SIGTERM)
            assert member.wait(DOCKERS_SECONDS) == 1
        assert "the stop has reached its deadline" in member.log_text
        cluster.start()
        assert eventually(lambda: member.get("/a").node, "the key")["value"] == "1"


def test_a_signal_ends_a_member_whose_event_loop_is_blocked(tmp_path):
    """Its audit log is a pipe whose reader has stopped."""
    os.mkfifo(pipe := tmp_path / "audit")
    program = [sys.executable, "-c", WITH_SHORT_DEADLINE]
    with open(pipe, "r+b", buffering=0) as full, Cluster(1, program=program, flags=[f"--audit-log={pipe}"]) as cluster:
        (member,) = cluster.members
        os.set_blocking(full.fileno(), False)
        while full.write(bytes(4096)):
            pass
        with pytest.raises(TimeoutError):
            member.request("PUT", "/v2/keys/a", "value=1", seconds=0.5)
        member.send(signal.SIGTERM)
        assert member.wait(DOCKERS_SECONDS) == 1
        assert "check the disk cause=SIGTERM" in member.log_text


def test_a_removed_member_whose_disk_hangs_exits_without_a_signal():
    """Otherwise it would stay for ever, with closed ports."""
    with Cluster(3, flags=["--strict-reconfig-check=false"], start=False) as cluster:
        hanging_disk.prepare(cluster)
        cluster.start()
        leader, member = cluster.leader, cluster.followers[0]
        own_id = call(member, "maintenance/status", {})["header"]["member_id"]
        with hanging_disk.hanging(cluster, member):
            call(leader, "cluster/member/remove", {"ID": own_id})
            assert member.wait() == 1
        assert "check the disk cause=removal" in member.log_text
