"""examples/web_services under uvicorn and gunicorn, with the commands of its guide."""

import json
import signal
import sys
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection
from itertools import takewhile

import psutil
import pytest

from etcdpy.registry import Discovery
from etcdpy.testing import Cluster
from etcdpy.testing.process import Process
from tests.support.cluster import HOST, eventually, reserved_ports
from tests.support.documentation import ROOT, examples

pytest.importorskip("gunicorn")
pytest.importorskip("starlette")
pytest.importorskip("uvicorn")

PAGE = "docs/services/web-services.md"
EXAMPLE = ROOT / "examples/web_services"
SECONDS = 90


def start(line, port, cluster, directory, address=HOST):
    documented = line.split()[0].removeprefix("PORT=")
    server = Process(str(port), directory)
    server.command = [sys.executable, "-m", *line.replace(documented, str(port)).replace("0.0.0.0", HOST).split()[1:-1]]
    server.environment |= {"PORT": str(port), "ADDRESS": address, "PYTHONPATH": f"{EXAMPLE}:{ROOT}"}
    server.environment |= {"ETCDCTL_ENDPOINTS": cluster.endpoints[0], "HOME": str(directory)}
    server.start()
    return server


def kill(server):
    if server.is_running:
        server.send(signal.SIGSTOP)
        for worker in psutil.Process(server.pid).children():
            with suppress(psutil.NoSuchProcess):
                worker.kill()
    server.kill()
    print(server.log_text[-3000:])


def get(port, path):
    with suppress(ConnectionRefusedError), closing(HTTPConnection(HOST, port, timeout=SECONDS)) as connection:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status == 200 and json.load(response)


def test_the_guide_quotes_the_example():
    source = "".join(file.read_text() for file in EXAMPLE.glob("*.py"))
    assert [block in source for block in examples(PAGE, "python")] == [True] * 3


@pytest.mark.timeout(300)
def test_the_services_follow_their_configuration_and_survive_lost_workers_and_instances(tmp_path):
    def registered():
        return {one.port for one in services.instances()}

    lines = examples(PAGE, "sh", chapter="Run the example")[0].splitlines()
    with Cluster() as cluster, cluster.client_v3() as etcd, reserved_ports(3) as ports, ExitStack() as stack:
        services = stack.enter_context(Discovery(etcd))
        orders, workers, preloaded = (start(*one, cluster, tmp_path) for one in zip(lines, ports, strict=True))
        for server in (orders, workers, preloaded):
            stack.callback(kill, server)
        eventually(lambda: registered() == {*ports}, "three instances", SECONDS)
        eventually(lambda: all(get(port, "/demand") == {"ordered": 3} for port in ports[1:]), "calls back", SECONDS)
        etcd.put("/shop/price", "20")
        etcd.put("/shop/currency", "USD")
        eventually(lambda: get(ports[0], "/total") == {"total": 60, "currency": "USD"}, "new settings", SECONDS)

        kill(preloaded)
        assert all(get(ports[0], "/total") for _ in range(10))

        first_workers = psutil.Process(workers.pid).children()
        v2, key = stack.enter_context(cluster.client()), f"/services/prices/{HOST}:prices:{ports[1]}"
        watch = stack.enter_context(v2.watch(key, timeout=SECONDS))
        while any(one.is_running() for one in first_workers):
            assert get(ports[1], "/price")
        v2.set(key, "end", ttl=1)
        actions = {event.action for event in takewhile(lambda event: event.node.value != "end", watch)}
        assert "compareAndDelete" not in actions or sys.platform != "linux"

        assert "Traceback" not in orders.log_text + workers.log_text
        orders.send(signal.SIGTERM)
        eventually(lambda: ports[0] not in registered(), "deregistration", SECONDS)


@pytest.mark.skipif(sys.platform != "linux", reason="needs the address 127.0.0.2")
def test_uvicorn_with_its_default_host_logs_a_hint(tmp_path):
    with Cluster() as cluster, reserved_ports(1) as (port,), ExitStack() as stack:
        server = start("PORT=8000 uvicorn orders:app --port 8000 &", port, cluster, tmp_path, "127.0.0.2")
        stack.callback(kill, server)
        eventually(lambda: "listens only on loopback" in server.log_text, "hint", SECONDS)
