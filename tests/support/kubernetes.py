"""A Kubernetes control plane for tests, and members with the flags and certificates of kubeadm."""

import contextlib
import json
import os
import re
import ssl
import subprocess
import urllib.request

import yaml

from examples.kube.control_plane import ADVERTISED, ControlPlane
from tests.support.cluster import Cluster, eventually, reserved_ports
from tests.support.forking import ETCDPYCTL
from tests.support.page import Page
from tests.support.programs import program

START_SECONDS = 90


def kubeadm_flags(directory):
    """Lets kubeadm write its certificates to `directory`/pki. Returns the flags that it gives to etcd."""
    kinds = {
        "InitConfiguration": {
            "localAPIEndpoint": {"advertiseAddress": ADVERTISED},
            "nodeRegistration": {"name": "node", "criSocket": "unix:///none"},
        },
        # Without a version, kubeadm would ask the internet for one.
        "ClusterConfiguration": {"kubernetesVersion": "v1.34.0", "certificatesDir": str(directory / "pki")},
    }
    documents = [{"apiVersion": "kubeadm.k8s.io/v1beta4", "kind": kind, **fields} for kind, fields in kinds.items()]
    (directory / "kubeadm.yml").write_text(yaml.safe_dump_all(documents))
    environment = {**os.environ, "KUBEADM_INIT_DRYRUN_DIR": str(directory)}
    for phase in (["certs", "all"], ["etcd", "local", "--dry-run"]):
        command = [program("kubeadm"), "init", "phase", *phase, f"--config={directory}/kubeadm.yml"]
        subprocess.run(command, env=environment, check=True, capture_output=True)
    return yaml.safe_load((directory / "etcd.yaml").read_text())["spec"]["containers"][0]["command"][1:]


@contextlib.contextmanager
def kubeadm_cluster(directory, members=3, **options):
    """Only the members' names, addresses and directories differ from kubeadm's flags."""
    flags = [flag for flag in kubeadm_flags(directory) if not re.match(r"--(name|data-dir|initial-.*|.*-urls)=", flag)]
    context = ssl.create_default_context(cafile=directory / "pki/etcd/ca.crt")
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.load_cert_chain(*(directory / f"pki/etcd/healthcheck-client.{suffix}" for suffix in ("crt", "key")))
    with Cluster(
        members, tls=True, flags=[*flags, "--heartbeat-interval=100", "--election-timeout=1000"], start=False, **options
    ) as cluster:
        for member in cluster.members:
            member._tls = context
        cluster.start()
        yield cluster


def kubeadm_client_flags(directory):
    """For the API server."""
    files = {"cafile": "etcd/ca.crt", "certfile": "apiserver-etcd-client.crt", "keyfile": "apiserver-etcd-client.key"}
    return [f"--etcd-{flag}={directory}/pki/{file}" for flag, file in files.items()]


def revert_by_the_manual(revision, endpoints, *flags):
    """Of the namespace `shop`."""
    script = Page("docs/run/backups.md", "Undo a mistake").example("/registry/").strip().replace("4710", revision)
    command = " ".join([ETCDPYCTL, f"--endpoints={','.join(endpoints)}", *flags])
    subprocess.run(["bash", "-ec", f"{script.replace('etcdpyctl', command)} --yes"], check=True)


class Kubernetes:
    def __init__(self, plane):
        self.plane = plane
        self._controllers = contextlib.ExitStack()
        config = json.loads(plane.kubeconfig.read_text())
        self._cluster, self._token = config["clusters"][0]["cluster"], config["users"][0]["user"]["token"]

    def start_controllers(self, *flags):
        log = self.plane.kubeconfig.with_name("controllers.log")
        self._controllers.enter_context(_running([*self.plane.controller_manager(), *flags], log))

    def stop_controllers(self):
        self._controllers.close()

    def kubectl(self, *arguments):
        return subprocess.run(self.plane.kubectl(*arguments), check=True, capture_output=True, text=True).stdout

    def open(self, path, body=None, method=None):
        """Raises HTTPError."""
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": "application/json"}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self._cluster["server"] + path, data, headers, method=method)
        context = ssl.create_default_context(cafile=self._cluster["certificate-authority"])
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)
        )
        return opener.open(request, timeout=60)

    def ask(self, path, body=None, method=None):
        with self.open(path, body, method) as response:
            return json.load(response)


@contextlib.contextmanager
def kubernetes(directory, endpoints, *flags, controllers=True):
    """Runs an API server with these flags, and the controllers. Their logs are in `directory`."""
    directory.mkdir()
    with reserved_ports(1) as (port,), contextlib.ExitStack() as running:
        plane = ControlPlane(directory, port, program)
        server = running.enter_context(_running(plane.api_server(endpoints, *flags), directory / "api.log"))

        def is_ready():
            assert server.poll() is None, (directory / "api.log").read_text()[-2000:]
            return "Serving securely" in (directory / "api.log").read_text() and plane.is_ready()

        eventually(is_ready, "API server", START_SECONDS)
        api = Kubernetes(plane)
        running.callback(api.stop_controllers)
        if controllers:
            api.start_controllers()
        yield api


@contextlib.contextmanager
def _running(command, log):
    with log.open("wb") as output, subprocess.Popen(command, stdout=output, stderr=output) as process:
        try:
            yield process
        finally:
            process.kill()
