"""`etcdpyctl clients` finds the client that causes the load, on any member."""

import json
from urllib.request import Request, urlopen

import psutil
import pytest

from etcdpy import __version__
from etcdpy.client.v3 import Client
from etcdpy.testing import Cluster
from etcdpy.testing.cluster import eventually
from tests.support.etcdctl import etcdpyctl
from tests.support.large_store import cluster_with_keys, cluster_with_v3_keys

FIELDS = "member host user agent connections requests bytes_in bytes_out cpu_seconds watches throttled method"


def test_a_client_that_lists_in_a_loop_comes_first_and_a_lost_member_is_named():
    with Cluster(3, flags=["--bcrypt-cost=4"]) as cluster, cluster.client_v3() as admin:
        asked, busy, other = cluster.members
        command = f"clients --user root:secret --endpoints {asked.endpoint}"
        for number in range(100):
            admin.put(f"/app/{number}", bytes(5000))
        for name in ("root", "lister"):
            admin.call("Auth.UserAdd", name=name, password="secret")
            admin.call("Auth.UserGrantRole", user=name, role="root")
        admin.call("Auth.AuthEnable")
        with Client(busy.endpoint, username="lister", password="secret", discover=False) as lister:
            for _ in range(400):
                lister.call("KV.Range", key=b"/app/", range_end=b"/app0")
        watch = Request(f"{other.endpoint}/v2/keys/a?wait=true", headers={"User-Agent": "a\tb\xc2\x9b\xff"})
        with urlopen(watch):
            first, *rows = json.loads(etcdpyctl(f"{command} -w json").output)
            assert r"a\tb\x9b\xff" in etcdpyctl(command).output
        assert set(first) == set(FIELDS.split())
        names = [first[name] for name in ("member", "host", "user", "agent", "method")]
        assert names == [busy.name, "127.0.0.1", "lister", f"etcdpy/{__version__}", "Range"]
        assert 400 <= first["requests"] <= 410
        assert 200e6 < first["bytes_out"] < 210e6
        assert [(row["member"], row["watches"]) for row in rows if row["watches"]] == [(other.name, 1)]
        other.kill()
        busy.kill()
        eventually(lambda: f"clients of {busy.name} are missing" in etcdpyctl(command).errors, "the survivor's report")


@pytest.mark.parametrize(
    ("large", "path", "body", "method"),
    [
        (cluster_with_keys, "/v2/keys/many", None, "get"),
        (cluster_with_v3_keys, "/v3/kv/range", b'{"key": "AA==", "range_end": "AA=="}', "range"),
    ],
)
def test_the_cpu_time_of_large_reads_counts_for_their_client(large, path, body, method):
    with large(10_000) as cluster:
        cluster.start()
        process, url = psutil.Process(cluster.members[0].pid), cluster.endpoints[0]
        before = sum(process.cpu_times()[:2])
        while (seconds := sum(process.cpu_times()[:2]) - before) < 0.5:
            with urlopen(Request(url + path, body, {"User-Agent": "lister"})) as response:
                response.read()
        first = json.loads(etcdpyctl(f"clients -w json --endpoints {url}").output)[0]
        assert first["agent"] == "lister"
        assert method in first["method"].lower()
        assert 0.3 < first["cpu_seconds"] / seconds < 1.5
