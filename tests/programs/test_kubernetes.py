"""kube-apiserver and kube-controller-manager on three members, with the flags and certificates of kubeadm."""

import itertools
import json
import re
from urllib.error import HTTPError
from urllib.parse import quote

import pytest

from tests.support.cluster import eventually
from tests.support.documentation import ROOT
from tests.support.kubernetes import kubeadm_client_flags, kubeadm_cluster, kubernetes, revert_by_the_manual

pytestmark = pytest.mark.timeout(240)


@pytest.fixture(scope="module")
def directory(tmp_path_factory):
    return tmp_path_factory.mktemp("kubernetes")


@pytest.fixture(scope="module")
def cluster(directory):
    with kubeadm_cluster(directory) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def api(directory, cluster):
    """Secrets have no watch cache, so their lists and watches reach the store."""
    flags = [*kubeadm_client_flags(directory), "--event-ttl=2s", "--lease-reuse-duration-seconds=1"]
    with kubernetes(directory / "plane", cluster.endpoints, *flags, "--watch-cache-sizes=secrets#0") as api:
        yield api


@pytest.fixture
def namespace(api, request):
    name = re.sub(r"[^a-z]", "", request.node.name)[-50:]
    api.ask("/api/v1/namespaces", {"metadata": {"name": name}})
    return name


def create(api, path, name):
    return api.ask(path, {"metadata": {"name": name}})["metadata"]


def names(listed):
    return [item["metadata"]["name"] for item in listed["items"] if item["metadata"]["name"].startswith("n")]


def test_a_deployment_gets_its_pods(api, namespace):
    api.kubectl("-n", namespace, "create", "deployment", "web", "--image=none", "--replicas=3")
    eventually(lambda: len(api.ask(f"/api/v1/namespaces/{namespace}/pods")["items"]) == 3, "three Pods", 90)
    api.kubectl("-n", namespace, "scale", "deployment", "web", "--replicas=1")
    eventually(lambda: len(api.ask(f"/api/v1/namespaces/{namespace}/pods")["items"]) == 1, "one Pod", 90)


def test_our_stateful_set_gets_its_pods_and_volumes_in_a_restricted_namespace(api, namespace):
    def listed(resource):
        return [one["metadata"]["name"] for one in api.ask(f"/api/v1/namespaces/{namespace}/{resource}")["items"]]

    api.kubectl("label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")
    api.kubectl("-n", namespace, "apply", "--validate=strict", f"--filename={ROOT}/examples/statefulset.yml")
    eventually(lambda: listed("pods") == ["etcd-0", "etcd-1", "etcd-2"], "three Pods", 90)
    assert listed("persistentvolumeclaims") == ["data-etcd-0", "data-etcd-1", "data-etcd-2"]


@pytest.mark.parametrize("resource", ["secrets", "configmaps"])
def test_the_pages_of_a_list_show_one_revision(api, namespace, resource):
    path = f"/api/v1/namespaces/{namespace}/{resource}"
    created = [create(api, path, f"n{number:02}")["name"] for number in range(25)]
    page = api.ask(f"{path}?limit=10")
    api.ask(f"{path}/n20", method="DELETE")
    create(api, path, "n99")
    found = names(page)
    while token := page["metadata"].get("continue"):
        page = api.ask(f"{path}?limit=10&continue={quote(token)}")
        found += names(page)
    assert found == created
    assert names(api.ask(path)) == [*created[:20], *created[21:], "n99"]


def test_consistent_lists_come_from_the_watch_cache(api):
    """This needs progress requests, and a version that the API server trusts."""
    api.ask("/api/v1/configmaps")
    metrics = api.kubectl("get", "--raw=/metrics")
    assert re.search(r'apiserver_watch_cache_consistent_read_total\{fallback="false".*success="true"\} [1-9]', metrics)


def test_events_expire(api, namespace):
    path = f"/api/v1/namespaces/{namespace}/events"
    api.ask(path, {"metadata": {"name": "n1"}, "involvedObject": {"namespace": namespace}})
    eventually(lambda: names(api.ask(path)) == [], "end of the Event")


def test_a_deleted_namespace_comes_back_with_the_command_of_the_manual(api, cluster, directory):
    def objects():
        paths = ["/apis/apps/v1/namespaces/shop/deployments"]
        paths += [f"/api/v1/namespaces/shop/{kind}" for kind in ("configmaps", "secrets")]
        items = [item for path in paths for item in api.ask(path)["items"]]
        return {item["metadata"]["uid"]: (item["metadata"]["name"], item.get("data")) for item in items}

    def has_pods(number):
        return len(api.ask("/api/v1/namespaces/shop/pods")["items"]) == number

    api.ask("/api/v1/namespaces", {"metadata": {"name": "shop"}})
    api.ask("/api/v1/namespaces/shop/configmaps", {"metadata": {"name": "prices"}, "data": {"tea": "3"}})
    api.ask("/api/v1/namespaces/shop/secrets", {"metadata": {"name": "login"}, "stringData": {"password": "p"}})
    api.kubectl("-n", "shop", "create", "deployment", "web", "--image=none", "--replicas=2")
    eventually(lambda: has_pods(2) and len(objects()) == 4, "two Pods, and kube-root-ca.crt", 90)
    before, revision = objects(), create(api, "/api/v1/namespaces/default/configmaps", "earlier")["resourceVersion"]
    api.kubectl("delete", "namespace", "shop")
    assert objects() == {}
    later = create(api, "/api/v1/namespaces/default/configmaps", "later")

    api.stop_controllers()
    flags = [flag.replace("etcd-", "", 1).replace("file=", "-file=") for flag in kubeadm_client_flags(directory)]
    with api.open(f"/api/v1/namespaces/shop/secrets?watch=true&resourceVersion={later['resourceVersion']}") as watch:
        revert_by_the_manual(revision, cluster.endpoints, *flags)
        api.start_controllers()
        event = json.loads(watch.readline())
    assert (event["type"], event["object"]["metadata"]["name"]) == ("ADDED", "login")
    eventually(lambda: objects() == before and has_pods(2), "objects with their UIDs", 90)
    assert api.ask("/api/v1/namespaces/shop")["status"]["phase"] == "Active"
    assert api.ask("/api/v1/namespaces/default/configmaps/later")["metadata"] == later
    api.kubectl("-n", "shop", "scale", "deployment", "web", "--replicas=3")
    eventually(lambda: has_pods(3), "third Pod", 90)


@pytest.mark.parametrize("resource", ["secrets", "configmaps"])
def test_nothing_is_lost_and_no_event_is_missed_when_the_leader_is_killed(api, cluster, namespace, resource):
    path = f"/api/v1/namespaces/{namespace}/{resource}"
    begin = api.ask(path)["metadata"]["resourceVersion"]
    acknowledged, leader = {}, cluster.leader
    with api.open(f"{path}?watch=true&resourceVersion={begin}") as watch:
        for number in itertools.count():
            if number == 20:
                leader.kill()
            try:
                created = create(api, path, f"n{number}")
            except HTTPError as unknown_outcome:
                unknown_outcome.close()
                continue
            acknowledged[created["name"]] = created["resourceVersion"]
            if len(acknowledged) == 40:
                break
        stored = {item["metadata"]["name"]: item["metadata"]["resourceVersion"] for item in api.ask(path)["items"]}
        seen = {}
        while not stored.items() <= seen.items():
            event = json.loads(watch.readline())
            assert event["type"] == "ADDED", event
            assert event["object"]["metadata"]["name"] not in seen
            seen[event["object"]["metadata"]["name"]] = event["object"]["metadata"]["resourceVersion"]
            stored.pop("kube-root-ca.crt", None)  # a controller may have added it before the watch began
    assert acknowledged.items() <= stored.items()
    cluster.start()
