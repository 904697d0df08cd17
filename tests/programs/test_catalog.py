"""The real Traefik and Prometheus follow `etcdpyctl catalog`, with the settings of docs/services/catalog.md."""

import contextlib
import json
import shlex
import subprocess
import sys
import urllib.error
import urllib.request
from pathlib import Path

import pytest

from etcdpy.testing import Cluster
from tests.support.cluster import eventually
from tests.support.docker import Daemon, why_impossible
from tests.support.hosts import Network
from tests.support.page import Page
from tests.support.ports import free_port
from tests.support.programs import program

ETCDPYCTL = str(Path(sys.executable).with_name("etcdpyctl"))
PAGE = "docs/services/catalog.md"
SECONDS = 60


class Site:
    """A member and a catalog. Started programs end with the test."""

    def __init__(self, cluster, stack):
        self.cluster = cluster
        self.address = f"127.0.0.1:{free_port()}"
        self._stack = stack

    def start(self, *command, **options):
        process = self._stack.enter_context(subprocess.Popen(command, **options))
        self._stack.callback(process.kill)
        return process

    def words(self, *words):
        return [ETCDPYCTL, "--endpoints", self.cluster.endpoints[0], *words]

    def ctl(self, *words):
        subprocess.run(self.words(*words), check=True)

    def catalog(self):
        return self.start(*self.words("catalog", "--listen", self.address))

    def traefik(self):
        """Returns its URL."""
        front = f"127.0.0.1:{free_port()}"
        line = Page(PAGE, "Traefik").example("traefik --").replace("\\\n", "").replace("127.0.0.1:8500", self.address)
        self.start(program("traefik"), *shlex.split(line.replace(":8000", front))[1:])
        return f"http://{front}"

    def backend(self, folder, text):
        port = free_port()
        (folder / text).mkdir()
        (folder / text / "index.html").write_text(text)
        self.start(sys.executable, "-m", "http.server", "-b", "127.0.0.1", str(port), cwd=folder / text)
        return f"127.0.0.1:{port}"


@pytest.fixture
def site():
    with Cluster(flags=["--unsafe-no-fsync"]) as cluster, contextlib.ExitStack() as stack:
        yield Site(cluster, stack)


def fetch(url, host=None):
    """The body, the status of an error, or None."""
    try:
        with urllib.request.urlopen(urllib.request.Request(url, headers={"Host": host} if host else {})) as response:
            return response.read().decode().strip()
    except urllib.error.HTTPError as error:
        with error:
            return error.code
    except OSError:
        return None


def routes(url, host, *expected):
    eventually(lambda: {fetch(url, host) for _ in range(4)} == {*expected}, f"{expected} from {host}", SECONDS)


def test_traefik_follows_each_change(site, tmp_path):
    def register(id, place):
        tags = ("--tag=traefik.enable=true", "--tag=traefik.http.routers.web.rule=Host(`shop.test`)")
        site.ctl("service", "register", "web", place, f"--id={id}", *tags)

    program("traefik")
    first, second, third = (site.backend(tmp_path, text) for text in ("first", "second", "third"))
    catalog, front = site.catalog(), site.traefik()
    register("a", first)
    routes(front, "shop.test", "first")
    register("b", second)
    routes(front, "shop.test", "first", "second")
    register("b", third)
    routes(front, "shop.test", "first", "third")
    site.ctl("service", "disable", "web", "a")
    routes(front, "shop.test", "third")
    catalog.kill()
    site.ctl("service", "deregister", "web", "b")
    site.catalog()
    routes(front, "shop.test", 404)
    site.ctl("service", "enable", "web")
    routes(front, "shop.test", "first")


def test_prometheus_finds_its_targets(site, tmp_path):
    def targets():
        found = fetch(f"http://{address}/api/v1/targets")
        active = json.loads(found)["data"]["activeTargets"] if isinstance(found, str) else []
        return {one["discoveredLabels"]["__address__"]: one["discoveredLabels"] | one["labels"] for one in active}

    address, place = f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}"
    settings = Page(PAGE, "Prometheus").example("consul_sd_configs").replace("127.0.0.1:8500", site.address)
    (tmp_path / "prometheus.yml").write_text(settings)
    fields = {"address": "127.0.0.1", "port": int(place.split(":")[1]), "tags": ["metrics", "v2"], "host": "alpha"}
    with site.cluster.client() as etcd:
        attributes = {"attributes": {"zone": "east", "user": "ann"}, "unpublished": ["user"]}
        etcd.set("/services/web/a", json.dumps(fields | attributes))
        etcd.set("/services/db/a", f"127.0.0.1:{free_port()}")
    site.catalog()
    eventually(lambda: isinstance(fetch(f"http://{site.address}/v1/catalog/services"), str), "catalog", SECONDS)
    site.start(program("prometheus"), f"--web.listen-address={address}", "--log.level=warn", cwd=tmp_path)
    eventually(lambda: targets().keys() == {place}, "target", SECONDS)
    labels = {name.removeprefix("__meta_consul_"): value for name, value in targets()[place].items()}
    expected = {"job": "web", "service_id": "a", "tags": ",metrics,v2,", "node": "alpha", "dc": "dc1"}
    assert labels.items() >= {**expected, "health": "passing", "service_metadata_zone": "east"}.items()
    assert "service_metadata_user" not in labels
    site.ctl("service", "disable", "web")
    eventually(lambda: targets()[place]["__meta_consul_health"] == "critical", "critical target", SECONDS)


@pytest.mark.skipif(why_impossible() is not None, reason=str(why_impossible()))
def test_a_container_on_another_host_gets_requests_until_its_check_fails(site):
    program("traefik")
    labels = {
        "traefik.enable": "true",
        "traefik.http.routers.shop.rule": "Host(`shop.test`)",
        "traefik.http.services.shop.loadbalancer.server.port": "80",
        "SERVICE_80_CHECK_HTTP": "/ok",
        "SERVICE_CHECK_INTERVAL": "200ms",
    }
    page = "echo {} >index.html; touch ok; httpd -f"
    with Network() as network, Daemon(network, "beta") as docker:
        options = ["--publish=80", "--publish=22", *(f"--label={name}={value}" for name, value in labels.items())]
        docker.run("shop", "sh", "-c", page.format("shop"), options=options)
        for name in ("blog", "wiki"):  # the same image, and no service in their labels
            rule = f"--label=traefik.http.routers.{name}.rule=Host(`{name}.test`)"
            docker.run(name, "sh", "-c", page.format(name), options=["-p=80", "--label=traefik.enable=true", rule])
        metrics = f"127.0.0.1:{free_port()}"
        flags = ["-ip", docker.address, "--label-tags", "traefik", "--metrics-listen", metrics]
        site.start(*site.words("registrar", *flags, "etcd:///services"), env={"DOCKER_HOST": docker.url})
        site.catalog()
        front = site.traefik()
        for name in ("shop", "blog", "wiki"):
            routes(front, f"{name}.test", name)
        docker.docker("exec", "shop", "rm", "ok")
        routes(front, "shop.test", 404)
        assert "etcdpy_registrar_critical_instances 1.0" in fetch(f"http://{metrics}/metrics")
        assert fetch(f"http://{metrics}/readyz") == "ok"
        docker.docker("exec", "shop", "touch", "ok")
        routes(front, "shop.test", "shop")
        docker.kill()
        eventually(lambda: fetch(f"http://{metrics}/readyz") == 503, "unready registrar")
