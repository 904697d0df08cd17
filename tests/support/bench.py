"""What `etcdpyctl bench` promises on both etcdpy and etcd. `OnAnyServer` needs the fixtures `cluster` and `api`."""

import json
from contextlib import contextmanager
from subprocess import PIPE

from tests.support.cluster import eventually
from tests.support.etcdctl import etcdpyctl
from tests.support.forking import ETCDPYCTL, Forked

QUOTA = 8_000_000


def command(cluster, flags):
    return f"bench --endpoints {','.join(cluster.endpoints)} --clients 4 --duration 100ms -w json {flags}"


def bench(cluster, flags):
    outcome = etcdpyctl(command(cluster, flags))
    assert outcome.errors == ""
    return outcome.code, json.loads(outcome.output)


def contents(cluster, api, **login):
    """All keys and their values. A directory's value is None."""
    if api == "v3":
        with cluster.client_v3(**login) as etcd:
            return {item.key: item.text for item in etcd.get_prefix("/")}
    with cluster.client(**login) as etcd:
        nodes = [*etcd.get("/", recursive=True, quorum=True).nodes]
    for node in nodes:
        nodes += node.nodes
    return {node.key: node.value for node in nodes}


@contextmanager
def running(cluster, api, flags=""):
    """Yields the process once its measured writes have begun."""
    words = command(cluster, f"--api {api} --duration 1h --target 0 {flags}").split()
    with Forked([ETCDPYCTL, *words], stdout=PIPE, stderr=PIPE, text=True) as process:
        try:
            eventually(lambda: any(one and one[:2] != "0f" for one in contents(cluster, api).values()), "first write")
            yield process
        finally:
            process.kill()


def report_of(process):
    output, errors = process.communicate(timeout=60)
    assert errors == ""
    return process.returncode, json.loads(output)


def check_that_v3_stops_before_the_quota(cluster, value_size):
    code, report = bench(cluster, f"--api v3 --duration 1h --target 0 --clients 16 --value-size {value_size}")
    assert (code, report["errors"], "quota" in report["stopped_early"]) == (1, 0, True)
    with cluster.client_v3() as etcd:
        etcd.put("/still", "writable")
        eventually(lambda: etcd.call("Maintenance.Status")["dbSize"] > QUOTA / 4, "the committed size")
        assert etcd.call("Maintenance.Status")["dbSize"] < QUOTA * 0.6
        assert etcd.get("/still", revision=1) is None  # not compacted
    assert contents(cluster, "v3") == {"/still": "writable"}


class OnAnyServer:
    def test_it_verifies_its_keys_and_leaves_existing_data_as_it_was(self, cluster, api):
        with cluster.client() if api == "v2" else cluster.client_v3() as etcd:
            etcd.create("/app/0", "precious")
            before = contents(cluster, api)
            for prefix in ("/", "/app", "/app/", "'/app/new ü?/deep'"):
                code, report = bench(cluster, f"--api {api} --target 0 --prefix {prefix}")
                assert (code, report["errors"], report["verified_keys"]) == (0, 0, 4)
                assert contents(cluster, api) == before
