"""The image of `Dockerfile.etcd`, in the place of etcd's."""

import json
import re
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.docker.conftest import ROOT, build
from tests.docker.test_images import stop
from tests.support.cluster import eventually
from tests.support.docker import why_impossible
from tests.support.page import Page
from tests.support.programs import program

pytestmark = [
    pytest.mark.skipif(why_impossible() is not None, reason=str(why_impossible())),
    pytest.mark.timeout(600),  # the first test waits for the builds
]

IMAGE = "etcdpy-etcd"
ETCD_DOCKERFILE = """
FROM my-python
COPY etcd etcdctl etcdutl /usr/local/bin/
WORKDIR /var/lib/etcd
EXPOSE 2379 2380
CMD ["/usr/local/bin/etcd"]
"""
COMPOSE_FILE = """
services:
  etcd:
    image: IMAGE
    command: etcd -advertise-client-urls=http://etcd:2379 -listen-client-urls http://0.0.0.0:2379 --data-dir /etcd
    environment:
      - ETCD_AUTO_COMPACTION_MODE=revision
      - ETCD_AUTO_COMPACTION_RETENTION=1000
      - ETCD_QUOTA_BACKEND_BYTES=4294967296
      - ETCD_SNAPSHOT_COUNT=50000
    volumes: ["./data:/etcd"]
    healthcheck: {test: [CMD, etcdctl, endpoint, health], interval: 1s, retries: 60}
  app:
    image: IMAGE
    entrypoint: [/usr/local/bin/etcdctl, "--endpoints=etcd:2379"]
    depends_on:
      etcd: {condition: service_healthy}
"""


@pytest.fixture(scope="module", autouse=True)
def images(host, source):
    programs = [Path(program(name, "3.7.5")) for name in ("etcd", "etcdctl", "etcdutl")]
    build(host, programs[0].parent, f"echo '{ETCD_DOCKERFILE}' | docker build --tag etcd --file - .", buildkit=False)
    command = Page("docs/run/install.md", "In place of etcd's image").example("Dockerfile.etcd").splitlines()[-1]
    local = "build --network=none --build-arg BASE=my-python"
    build(host, source, command.replace("build", local, 1).replace("YOUR_ETCD_IMAGE", "etcd"), buildkit=False)


def succeeds(host, *command):
    return subprocess.run(["docker", "--host", host.url, *command], capture_output=True).returncode == 0


def test_its_settings_are_those_of_etcd_s_image(host):
    ours, theirs = (one["Config"] for one in json.loads(host.docker("image", "inspect", IMAGE, "etcd")))
    for field in ("Cmd", "Entrypoint", "Env", "ExposedPorts", "Healthcheck", "Volumes", "WorkingDir"):
        assert ours.get(field) == theirs.get(field), field


def test_without_flags_it_listens_on_loopback_and_keeps_its_data_in_a_volume_of_root(host, tmp_path):
    for command, output in ((["put", "a", "kept"], "OK"), (["get", "a"], "a\nkept")):
        host.docker("run", "--detach", "--name=bare", f"--volume={tmp_path}:/var/lib/etcd", IMAGE)
        eventually(lambda: succeeds(host, "exec", "bare", "etcdctl", "endpoint", "health"), "health", seconds=60)
        assert host.docker("exec", "bare", "etcdctl", *command) == output
        sockets = host.docker("exec", "bare", "cat", "/proc/net/tcp")
        assert re.findall(r"(\w{8}):\w{4} 0{8}:0{4} 0A", sockets) == ["0100007F"] * 2
        host.docker("exec", "bare", "sh", "-ec", "etcdctl snapshot save /tmp/db; etcdutl snapshot status /tmp/db")
        assert stop(host, "bare") == 0
    assert (tmp_path / "default.etcd").is_dir()


def test_a_compose_file_for_etcd_needs_only_the_name_of_the_image(host, tmp_path):
    """It runs with etcd first, and its data stays."""
    command = [program("docker-compose"), f"--file={tmp_path}/compose.yml", "--project-name=moved"]
    for image, words, output in (("etcd", ["put", "a", "kept"], "OK"), (IMAGE, ["get", "a"], "a\nkept")):
        (tmp_path / "compose.yml").write_text(COMPOSE_FILE.replace("IMAGE", image))
        try:
            assert (
                host.host.execute("env", f"DOCKER_HOST={host.url}", *command, "run", "-T", "--rm", "app", *words)
                == output
            )
        finally:
            host.host.execute("env", f"DOCKER_HOST={host.url}", *command, "down")


def test_the_pods_of_the_stateful_set_form_a_cluster(host, tmp_path):
    """Docker takes the place of the kubelet, and of the DNS names of the headless Service."""
    *_, stateful_set = yaml.safe_load_all((ROOT / "examples" / "statefulset.yml").read_text())
    spec = stateful_set["spec"]
    [container], user = spec["template"]["spec"]["containers"], spec["template"]["spec"]["securityContext"]
    ports = {one["name"]: one["containerPort"] for one in container["ports"]}
    pods = [f"{stateful_set['metadata']['name']}-{number}" for number in range(spec["replicas"])]

    def start(pod):
        fields = {"metadata.name": pod, "metadata.namespace": "shop"}
        values = {one["name"]: fields[one["valueFrom"]["fieldRef"]["fieldPath"]] for one in container["env"]}
        command = [re.sub(r"\$\((\w+)\)", lambda found: values[found[1]], word) for word in container["command"]]
        subprocess.run(["install", "-d", "--mode=2775", f"--group={user['fsGroup']}", tmp_path / pod], check=True)
        options = [f"--network-alias={pod}.{spec['serviceName']}{end}" for end in ("", ".shop.svc")]
        options += [f"--volume={tmp_path / pod}:{container['volumeMounts'][0]['mountPath']}", "--read-only"]
        options += ["--dns=127.0.0.1"]  # the names of missing Pods are not forwarded
        options += [f"--user={user['runAsUser']}:{user['runAsGroup']}", "--cap-drop=ALL", "--network=pods"]
        host.docker("run", "--detach", f"--name={pod}", *options, container["image"], *command)

    def passes(probe, pod):
        get = container[probe]["httpGet"]
        return succeeds(host, "exec", "prober", "wget", "-qO-", f"http://{pod}:{ports[get['port']]}{get['path']}")

    host.docker("network", "create", "--internal", "pods")
    host.run("prober", "sleep", "600", options=["--network=pods"])
    try:
        start(pods[0])
        eventually(lambda: passes("startupProbe", pods[0]), "start without the others", seconds=60)
        assert (passes("livenessProbe", pods[0]), passes("readinessProbe", pods[0])) == (True, False)
        for pod in pods[1:]:
            start(pod)
        eventually(lambda: all(passes("readinessProbe", pod) for pod in pods), "ready Pods", seconds=90)
        host.docker("exec", pods[1], "etcdctl", "put", "a", "kept")
        assert stop(host, pods[0]) == 0
        host.run("squatter", "sleep", "600", options=["--network=pods"])  # so the Pod gets another address
        start(pods[0])
        health = ["exec", pods[0], "etcdctl", "endpoint", "health", "--cluster"]
        eventually(lambda: succeeds(host, *health), "replaced Pod", seconds=90)
        assert host.docker("exec", pods[0], "etcdctl", "get", "a") == "a\nkept"
    finally:
        succeeds(host, "rm", "--force", "prober", "squatter", *pods)
