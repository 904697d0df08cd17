"""A Kubernetes control plane moves from a real etcd to etcdpy, and back."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from etcdpy.testing.cluster import PROGRAM
from tests.support.cluster import Cluster, eventually
from tests.support.kubernetes import kubeadm_client_flags, kubeadm_cluster, kubernetes
from tests.support.programs import program

KINDS = "deployments,replicasets,pods,configmaps,secrets,namespaces,serviceaccounts"


def objects(api):
    listed = json.loads(api.kubectl("get", KINDS, "--all-namespaces", "--output=json"))["items"]
    return {item["metadata"]["uid"]: item for item in listed if item["metadata"].get("namespace") != "kube-system"}


def save(cluster, file):
    command = [program("etcdctl", "3.5.36"), f"--endpoints={cluster.endpoints[0]}", "snapshot", "save", file]
    subprocess.run(command, check=True, capture_output=True)


def restore(tool, file, cluster):
    [member] = cluster.members
    shutil.rmtree(member.data_dir, ignore_errors=True)
    flags = [f"--name={member.name}", f"--initial-cluster={member.name}={member.peer_url}"]
    flags += [f"--initial-advertise-peer-urls={member.peer_url}", f"--data-dir={member.data_dir}"]
    subprocess.run([tool, "snapshot", "restore", file, *flags], check=True, capture_output=True)
    cluster.start()


@pytest.mark.timeout(400)
def test_kubectl_sees_the_same_objects_with_the_same_resource_versions(tmp_path):
    etcd = [program("etcd", "3.5.36")]
    with Cluster(1, program=etcd) as first:
        with kubernetes(tmp_path / "first", first.endpoints) as api:
            api.kubectl("create", "deployment", "web", "--image=none", "--replicas=3")
            api.kubectl("create", "secret", "generic", "login", "--from-literal=password=grüße")
            eventually(lambda: len(api.ask("/api/v1/pods")["items"]) == 3, "three Pods", 90)
        with kubernetes(tmp_path / "still", first.endpoints, controllers=False) as api:
            before = objects(api)
        save(first, tmp_path / "in.db")
    with Cluster(1, start=False) as ours:
        restore(Path(sys.executable).with_name("etcdpyctl"), tmp_path / "in.db", ours)
        with kubernetes(tmp_path / "ours", ours.endpoints, controllers=False) as api:
            assert objects(api) == before
            api.kubectl("create", "configmap", "written-here", "--from-literal=a=b")
            changed = objects(api)
        save(ours, tmp_path / "out.db")
    with Cluster(1, program=etcd, start=False) as again:
        restore(program("etcdutl", "3.5.36"), tmp_path / "out.db", again)
        with kubernetes(tmp_path / "again", again.endpoints, controllers=False) as api:
            assert objects(api) == changed
    assert len(changed) == len(before) + 1


@pytest.mark.timeout(400)
def test_a_kubeadm_control_plane_comes_up_after_a_change_of_the_executable(tmp_path):
    """The API server runs on, as it does when the kubelet replaces the Pod of etcd."""
    with kubeadm_cluster(tmp_path, 1, program=[program("etcd", "3.6.5")]) as cluster:
        [member], flags = cluster.members, kubeadm_client_flags(tmp_path)
        with kubernetes(tmp_path / "first", cluster.endpoints, *flags) as api:
            api.kubectl("create", "deployment", "web", "--image=none", "--replicas=3")
            api.kubectl("create", "secret", "generic", "login", "--from-literal=password=grüße")
            eventually(lambda: len(api.ask("/api/v1/pods")["items"]) == 3, "three Pods", 90)
        with kubernetes(tmp_path / "across", cluster.endpoints, *flags, controllers=False) as api:
            before = objects(api)
            member.stop()
            member.command[:1] = PROGRAM
            cluster.start()
            assert "etcd's data imported" in member.log_text
            eventually(api.plane.is_ready, "API server", 90)
            assert objects(api) == before
        with kubernetes(tmp_path / "after", cluster.endpoints, *flags) as api:
            assert objects(api).keys() == before.keys()
            api.kubectl("scale", "deployment", "web", "--replicas=4")
            eventually(lambda: len(api.ask("/api/v1/pods")["items"]) == 4, "a fourth Pod", 90)
