"""The manual's recipe brings a deleted namespace back, ten times in a row, beside a load."""

import itertools
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.cluster import Cluster, eventually
from tests.support.kubernetes import kubernetes, revert_by_the_manual

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]

CORE, APPS, OWN = (f"/{group}/v1/namespaces/shop" for group in ("api", "apis/apps", "apis/example.com"))
PATHS = [
    *(f"{CORE}/{kind}" for kind in ("pods", "services", "persistentvolumeclaims", "configmaps")),
    *(f"{APPS}/{kind}" for kind in ("deployments", "replicasets", "statefulsets", "controllerrevisions")),
    f"{OWN}/widgets",
]
QUICK = ("--kube-api-qps=500", "--kube-api-burst=500")
DEPLOYMENTS, REPLICAS, CLAIMS = 4, 30, 3


def named(name, **fields):
    return {"metadata": {"name": name}, **fields}


def workload(name, replicas, **more):
    pod = {"metadata": {"labels": {"app": name}}, "spec": {"containers": [{"name": "c", "image": "none"}]}}
    return named(name, spec={"replicas": replicas, "selector": {"matchLabels": {"app": name}}, "template": pod, **more})


def owned_by(uid, name):
    owner = {"apiVersion": "example.com/v1", "kind": "Widget", "name": "widget", "uid": uid}
    return {"metadata": {"name": name, "ownerReferences": [owner]}}


def create_shop(api):
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
    names = {"plural": "widgets", "kind": "Widget"}
    definition = {"group": "example.com", "scope": "Namespaced", "names": names, "versions": [version]}
    api.ask("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", named("widgets.example.com", spec=definition))
    api.kubectl("wait", "--for=condition=Established", "crd/widgets.example.com")
    api.ask("/api/v1/namespaces", named("shop"))
    for name in (f"web{number}" for number in range(DEPLOYMENTS)):
        api.ask(f"{APPS}/deployments", workload(name, REPLICAS))
        api.ask(f"{CORE}/services", named(name, spec={"selector": {"app": name}, "ports": [{"port": 80}]}))
    access, size = {"accessModes": ["ReadWriteOnce"]}, {"storage": "1Gi"}
    for number in range(CLAIMS):
        volume = {**access, "capacity": size, "hostPath": {"path": "/none"}, "persistentVolumeReclaimPolicy": "Retain"}
        api.ask("/api/v1/persistentvolumes", named(f"volume{number}", spec=volume))
    claims = [named("data", spec={**access, "resources": {"requests": size}})]
    api.ask(f"{APPS}/statefulsets", workload("db", CLAIMS, podManagementPolicy="Parallel", volumeClaimTemplates=claims))
    widget = api.ask(f"{OWN}/widgets", named("widget", apiVersion="example.com/v1", kind="Widget"))
    api.ask(f"{CORE}/configmaps", owned_by(widget["metadata"]["uid"], "of-widget"))


def run_controllers(api):
    """Returns when they have worked through their queues: each has handled a change that came after its start."""

    def has_settled():
        workloads = [one for kind in ("replicasets", "statefulsets") for one in api.ask(f"{APPS}/{kind}")["items"]]
        addresses = [one["spec"]["parentRef"] for one in api.ask("/apis/networking.k8s.io/v1/ipaddresses")["items"]]
        return (
            sum(one["status"]["replicas"] for one in workloads) == DEPLOYMENTS * REPLICAS + CLAIMS
            and all(one["status"].get("observedGeneration") == one["metadata"]["generation"] for one in workloads)
            and {one["status"]["phase"] for one in api.ask("/api/v1/persistentvolumes")["items"]} == {"Bound"}
            and sum(one["namespace"] == "shop" for one in addresses) == DEPLOYMENTS
        )

    def collect_an_orphan():
        api.ask(f"{CORE}/configmaps", owned_by("gone", "orphan"))
        eventually(lambda: "orphan" not in str(api.ask(f"{CORE}/configmaps")), "garbage collection", 90)

    for kind in ("deployments", "statefulsets"):
        for one in api.ask(f"{APPS}/{kind}")["items"]:
            one["spec"]["minReadySeconds"] = one["spec"].get("minReadySeconds", 0) + 1
            api.ask(f"{APPS}/{kind}/{one['metadata']['name']}", one, "PUT")
    api.start_controllers(*QUICK)
    collect_an_orphan()
    eventually(has_settled, "pods, volumes and addresses", 90)
    collect_an_orphan()


def objects(api):
    found = [(path, one["metadata"]) for path in PATHS for one in api.ask(path)["items"]]
    return {(path, one["name"], one["uid"], one.get("deletionTimestamp")) for path, one in found}


def test_each_object_returns_and_stays_and_none_is_added(tmp_path):
    def write(name):
        return api.ask("/api/v1/namespaces/default/configmaps", named(name))["metadata"]["resourceVersion"]

    def load():
        for number in itertools.takewhile(lambda _: not done.wait(0.05), itertools.count()):
            write(f"load{number}")

    done = threading.Event()
    with (
        Cluster(1) as cluster,
        kubernetes(tmp_path / "plane", cluster.endpoints, controllers=False) as api,
        ThreadPoolExecutor(1) as pool,
    ):
        create_shop(api)
        run_controllers(api)
        before, loading = objects(api), pool.submit(load)
        try:
            for run in range(10):
                revision = write(f"before{run}")
                api.kubectl("delete", "namespace", "shop")
                assert objects(api) == set()
                api.stop_controllers()
                revert_by_the_manual(revision, cluster.endpoints)
                run_controllers(api)
                assert objects(api) == before, run
        finally:
            done.set()
        loading.result()
