"""A member has each `etcd_` metric of the real etcd, in the same form, or the reference says why it doesn't."""

import base64
import json
import re
from collections import defaultdict

import pytest

from docs.tools import absent_metrics
from tests.support.cluster import Cluster, eventually
from tests.support.grpc_client import GrpcClient
from tests.support.programs import program

AFTER_A_FAILURE = {
    "etcd_network_peer_received_failures_total",
    "etcd_network_server_stream_failures_total",
    "etcd_server_learner_promote_failures",
}
"""etcd shows these only after a failure that this test doesn't cause."""
KEY = base64.b64encode(b"key").decode()


def do(member, path, **message):
    """Repeats the request during an election. Then it may be refused, because the first one has counted."""
    eventually(lambda: member.request("POST", f"/v3/{path}", json.dumps(message)).status < 500, f"a result of {path}")


def scrape(cluster):
    return "".join(member.request("GET", "/metrics").body.decode() for member in cluster.members)


def use(member):
    """etcd shows a metric with labels only after its first event."""
    do(member, "kv/put", key=KEY)
    do(member, "kv/range", key=KEY)
    do(member, "kv/txn", success=[{"request_put": {"key": KEY}}])
    do(member, "kv/deleterange", key=KEY)
    do(member, "lease/grant", TTL=600)
    do(member, "auth/role/add", name="app")
    do(member, "kv/compaction", revision=3)
    do(member, "maintenance/alarm", action="ACTIVATE", memberID=1, alarm="NOSPACE")
    member.request("GET", "/livez")
    with GrpcClient(member.endpoint) as client:
        client.call("Range", {"key": b"key", "serializable": True})


class Shown:
    """For each metric its type, the names of its labels, and the bounds of its buckets."""

    def __init__(self, text):
        self.text = text
        self.types = dict(re.findall(r"^# TYPE (etcd_\w+) (\w+)$", text, re.MULTILINE))
        self.labels, self.bounds = defaultdict(set), defaultdict(set)
        for name, labels in re.findall(r"^(etcd_\w+?)(?:_bucket)?(\{.*\})? ", text, re.MULTILINE):
            self.labels[name].update(re.findall(r'(\w+)="[^"]*"', labels))
            self.bounds[name].update(re.findall(r'\ble="(.+?)"', labels))


@pytest.fixture(scope="module")
def theirs():
    flags = ["--unsafe-no-fsync", "--snapshot-count=5", "--snapshot-catchup-entries=2"]
    with Cluster(3, program=[program("etcd", absent_metrics.ETCD_VERSION)], flags=flags) as cluster:
        first, _, last = cluster.members
        last.kill()
        for _ in range(250):  # etcd shortens its log in memory after each 100 entries
            do(first, "kv/put", key=KEY)
        last.start()
        last.wait_until_healthy()
        eventually(lambda: "etcd_network_snapshot_receive_success{" in scrape(cluster), "a received snapshot")
        use(first)
        return Shown(scrape(cluster))


@pytest.fixture(scope="module")
def ours(theirs):
    with Cluster(2, flags=["--unsafe-no-fsync"]) as cluster:
        use(cluster.members[0])
        return Shown(scrape(cluster))


def test_the_reference_lists_exactly_the_metrics_that_are_missing(theirs, ours):
    assert (theirs.types.keys() | AFTER_A_FAILURE) - ours.types.keys() == absent_metrics.names()


def test_the_others_have_the_same_type_labels_and_buckets(theirs, ours):
    def forms(shown):
        common = theirs.types.keys() & ours.types.keys()
        return {name: (shown.types[name], shown.labels[name], shown.bounds[name]) for name in common}

    assert forms(ours) == forms(theirs)


def test_commands_have_the_same_names(theirs, ours):
    def names(shown):
        return set(re.findall(r'^etcd_server_apply_duration_seconds_count\{op="(\w+)"', shown.text, re.MULTILINE))

    used = {"Put", "Txn", "DeleteRange", "LeaseGrant", "AuthRoleAdd", "Compaction", "Alarm"}
    assert used <= names(theirs) & names(ours)
