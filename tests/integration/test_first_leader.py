"""Between its start and its first leader, a member lets calls wait, as etcd does."""

import subprocess
import time
from contextlib import ExitStack

import pytest

from etcdpy.base.protocol import methods
from etcdpy.client import EtcdError
from etcdpy.client.v3 import Client
from tests.support.cluster import Cluster, clean_environment, eventually
from tests.support.grpc_client import GrpcClient
from tests.support.metrics import open_calls, scrape, total
from tests.support.programs import program
from tests.support.v3 import call
from tests.support.wire_clients import Grpc, Http1, Http2, OpenBody, WebSocket

HAS_LEADER = {"hasleader": "true", "grpc-metadata-hasleader": "true"}
PUT = (methods.PUT, {"key": b"a"})
WATCH = (methods.WATCH, {"create_request": {"key": b"a"}})
NEED_QUORUM = [
    PUT,
    WATCH,
    (methods.RANGE, {"key": b"a"}),
    (methods.RANGE, {"key": b"a", "serializable": True}),
    (methods.LEASE_GRANT, {"TTL": 60}),
    (methods.LEASE_KEEP_ALIVE, {"ID": 1}),
    (methods.MEMBER_LIST, {"linearizable": True}),
]
LOCAL = [(methods.STATUS, {}), (methods.MEMBER_LIST, {}), (methods.SNAPSHOT, {})]


@pytest.fixture(scope="module")
def cluster():
    with Cluster(2) as cluster:
        call(cluster.members[0], "kv/put", {"key": "first"})
        call(cluster.members[0], "kv/put", {"key": "second"})  # with it, the commit of the version reaches the disk
        yield cluster


@pytest.fixture
def alone(cluster):
    cluster.kill()
    member = cluster.members[0]
    member.start()
    eventually(lambda: member.ask("/version"), "open port")
    return member


@pytest.fixture
def begin(alone):
    """Begins each call on each transport."""

    def begin(calls, headers=None, transports=(Grpc, Http1, Http2, OpenBody, WebSocket)):
        links = []
        for method, fields in calls:
            for transport in (one for one in transports if one.serves(method)):
                links.append(stack.enter_context(transport(alone.port)))
                links[-1].begin(method, fields, headers)
        return links

    with ExitStack() as stack:
        yield begin


@pytest.mark.parametrize("outlasts_timeout", [False, pytest.param(True, marks=pytest.mark.long)])
def test_calls_wait_unless_they_work_without_a_quorum(cluster, alone, begin, outlasts_timeout):
    links = begin(NEED_QUORUM) + begin(NEED_QUORUM + LOCAL, HAS_LEADER)
    eventually(lambda: open_calls(alone) == len(links), "waiting calls", 10)
    assert all(link.first() for link in begin(LOCAL))
    assert alone.get("/").status == 200
    if outlasts_timeout:
        assert alone.put("/a").status == 500
    cluster.start()
    assert [(link, link.body) for link in links if not link.first()] == []


def test_a_waiting_call_ends_with_its_client_or_deadline_and_has_no_effect(cluster, alone, begin):
    calls = [(methods.PUT, {"key": b"given up"}), (methods.LEASE_GRANT, {"TTL": 60, "ID": 7}), WATCH]
    for way in ("cancel", "close", "vanish"):
        links = begin(calls, HAS_LEADER)
        eventually(lambda links=links: open_calls(alone) == len(links), "waiting calls", 10)
        for link in links:
            getattr(link, way)()
        eventually(lambda: not open_calls(alone), f"end of the calls after {way}", 10)
    links = begin(calls, {"grpc-timeout": "200m"}, (Grpc, Http1, Http2, OpenBody))
    assert not any(link.first() for link in links)
    assert total(scrape(alone), "grpc_server_handled_total", grpc_code="DeadlineExceeded") == len(links)
    cluster.start()
    assert "kvs" not in call(alone, "kv/range", {"key": "given up"})
    assert call(alone, "lease/timetolive", {"ID": 7})["TTL"] == "-1"


def test_waiting_calls_get_an_error_at_a_stop_and_do_not_delay_it(alone, begin):
    links = begin([*NEED_QUORUM, (methods.LOCK, {"name": b"l"})], HAS_LEADER, (Grpc, Http1, Http2))
    eventually(lambda: open_calls(alone) == len(links), "waiting calls", 10)
    begun = time.monotonic()
    assert alone.stop() == 0
    assert time.monotonic() - begun < 5
    assert not any(link.first() for link in links)


@pytest.mark.long
def test_the_memory_of_waiting_calls_is_limited(alone):
    large = {"create_request": {"key": bytes(1_900_000)}}
    with GrpcClient(alone.endpoint) as client:
        watches = [client.stream("Watch", large) for _ in range(75)]
        eventually(lambda: "too many wait for the first leader" in alone.log_text, "refusal", 10)
        eventually(lambda: 60 < open_calls(alone) < len(watches), "end of the refused calls")


def test_our_own_client_is_told_to_try_another_member(alone):
    with Client(alone.endpoint, timeout=1) as etcd, pytest.raises(EtcdError, match="no leader"):
        etcd.put("a", "1")


@pytest.mark.long
def test_the_watch_of_etcdctl_survives_a_restart(cluster, tmp_path):
    cluster.start()
    member, output = cluster.members[0], tmp_path / "output"
    command = [program("etcdctl", "3.7.5"), f"--endpoints={member.endpoint}", "watch", "w"]
    with output.open("w") as file, subprocess.Popen(command, stdout=file, env=clean_environment()) as etcdctl:
        try:
            eventually(lambda: total(scrape(member), "etcd_debugging_mvcc_watcher_total"), "watch")
            cluster.kill()
            member.start()
            eventually(lambda: member.ask("/version") and open_calls(member), "new watch", 10)
            cluster.start()
            call(member, "kv/put", {"key": "w", "value": "after the restart"})
            eventually(lambda: "after the restart" in output.read_text(), "event")
        finally:
            etcdctl.kill()
