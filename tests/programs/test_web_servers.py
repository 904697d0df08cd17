"""The clients inside uWSGI, which forks without Python's hooks, and inside Flask's async views."""

import shutil
import signal
import socket
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path

import psutil
import pytest

from etcdpy.testing.process import Process
from tests.etcdpy.client.v3.servers import start
from tests.support.cluster import HOST, eventually, reserved_ports

APPS = Path(__file__).with_name("web_apps")
UWSGI = f"uwsgi_python{sys.version_info.major}{sys.version_info.minor}"
NAMES = [f"name-{number}" for number in range(48)]


@pytest.fixture(scope="module", params=[("etcdpy", True), ("3.5.36", False)], ids=["etcdpy with TLS", "etcd"])
def cluster(request):
    server, tls = request.param
    with start(server, flags=["--enable-v2"], tls=tls) as cluster:
        yield cluster


@pytest.fixture
def port():
    with reserved_ports(1) as (port,):
        yield port


@contextmanager
def serving(cluster, directory, port, *command):
    def listens():
        assert server.is_running
        with socket.socket() as attempt:
            return attempt.connect_ex((HOST, port)) == 0

    server = Process("web", directory)
    server.command = [*command]
    server.environment |= {"STORE": cluster.endpoints[0]} | ({"STORE_CA": str(cluster.ca)} if cluster.ca else {})
    server.start()
    try:
        eventually(listens, "web server")
        yield server
        assert "Traceback" not in server.log_text
    finally:
        server.send(signal.SIGTERM)
        try:
            eventually(lambda: not server.is_running, "end of the web server")
        finally:
            server.kill()
            print(server.log_text[-5000:])


def load(port, api):
    """Eight threads check that each request gets its own value. Returns the processes that have responded."""

    def get(name):
        with closing(HTTPConnection(HOST, port, timeout=30)) as connection:
            connection.request("GET", f"/{api}/{name}")
            pid, _, value = connection.getresponse().read().decode().partition(" ")
        assert value == name
        return int(pid)

    with ThreadPoolExecutor(8) as threads:
        return set(threads.map(get, NAMES))


def connections(pid, cluster):
    """The local ports of a process's connections to the store."""
    found = psutil.Process(pid).net_connections()
    return {one.laddr.port for one in found if one.raddr and one.raddr.port == cluster.members[0].port}


@pytest.mark.skipif(shutil.which(UWSGI) is None, reason=f"no `{UWSGI}`: apt-get install uwsgi-plugin-python3")
@pytest.mark.parametrize("threads", [(), ("--threads=2",)], ids=["processes", "threads"])
def test_each_worker_of_uwsgi_has_its_own_connections(cluster, tmp_path, port, threads):
    command = [UWSGI, "--master", "--processes=4", *threads, f"--http-socket={HOST}:{port}", "--die-on-term"]
    command += ["--need-app", "--no-orphans", f"--virtualenv={sys.prefix}", f"--wsgi-file={APPS}/forking_app.py"]
    with serving(cluster, tmp_path, port, *command) as master:
        workers = set()
        while len(workers) < 2:  # the first worker may take all requests while the others start
            workers |= load(port, "v2") | load(port, "v3")
        assert all(connections(pid, cluster) - connections(master.pid, cluster) for pid in workers)


@pytest.mark.skipif(shutil.which(UWSGI) is None, reason=f"no `{UWSGI}`: apt-get install uwsgi-plugin-python3")
def test_each_process_of_uwsgi_keeps_its_v3_entry_on_its_own_lease(cluster, tmp_path, port):
    def are_registered():
        leases = {int(one.key.rpartition("/")[2]): one.lease for one in store.get_prefix("services/app/")}
        processes = {master.pid, *(one.pid for one in psutil.Process(master.pid).children())}
        return leases.keys() == processes and len({*leases.values()}) == 3

    command = [UWSGI, "--master", "--processes=2", "--enable-threads", f"--http-socket={HOST}:{port}", "--die-on-term"]
    command += ["--need-app", "--no-orphans", f"--virtualenv={sys.prefix}", f"--wsgi-file={APPS}/registering_app.py"]
    command += ["--py-call-uwsgi-fork-hooks"]  # as the manual says for a master with threads
    with cluster.client_v3() as store, serving(cluster, tmp_path, port, *command) as master:
        eventually(are_registered, "three entries")
        worker = psutil.Process(master.pid).children()[0]
        worker.send_signal(signal.SIGHUP)
        eventually(lambda: not worker.is_running() and are_registered(), "entry of the next worker")
        store.delete_prefix("services/app/")
        eventually(are_registered, "entries after a renewal")


def test_the_async_views_of_flask_share_a_client(cluster, tmp_path, port):
    command = [sys.executable, "-Wd", "-m", "flask", f"--app={APPS}/flask_app.py", "run", f"--port={port}"]
    with serving(cluster, tmp_path, port, *command) as flask:
        for api in ("v2", "v3"):
            load(port, api)
            eventually(lambda: not connections(flask.pid, cluster), f"end of all connections of {api}")
        assert "ResourceWarning" not in flask.log_text
