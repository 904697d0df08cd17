"""Patroni with its section `etcd3:`: if the PostgreSQL primary dies, the replica becomes the new primary."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Final
from urllib.error import HTTPError
from urllib.request import urlopen

import psycopg
import pytest
import yaml

from etcdpy.testing.ports import reserved_ports
from tests.support.cluster import HOST, Cluster, eventually

PROGRAMS: Final = next(iter(sorted(Path("/usr/lib/postgresql").glob("*/bin"))), None)
AS_ANOTHER_USER: Final = ("unshare", "--user", "--map-user=1000", "--map-group=1000")
"""PostgreSQL refuses to run as root."""

SECONDS: Final = 60
PAUSE_SECONDS: Final = 0.1
"""Each question for a role costs Patroni and PostgreSQL some work, so the test doesn't ask more often."""
PASSWORDS: Final = {
    "superuser": {"username": "postgres", "password": "p"},
    "replication": {"username": "replicator", "password": "r"},
}


class Server:
    """A PostgreSQL server and its Patroni."""

    def __init__(self, name: str, etcd: Cluster, api_port: int, port: int) -> None:
        self.name = name
        self.port = port
        self.url = f"http://{HOST}:{api_port}/patroni"
        self.directory = etcd.directory / name
        self.directory.mkdir()
        file = self.directory / "patroni.yml"
        file.write_text(yaml.safe_dump(self._settings(etcd, api_port)))
        command = [*(AS_ANOTHER_USER if os.geteuid() == 0 else ()), f"{Path(sys.executable).parent}/patroni", str(file)]
        with (self.directory / "log").open("w") as log:
            self._process = subprocess.Popen(command, stdout=log, stderr=log, start_new_session=True)

    def _settings(self, etcd: Cluster, api_port: int) -> dict[str, Any]:
        return {
            "scope": "pg",
            "name": self.name,
            "restapi": {"listen": f"{HOST}:{api_port}", "connect_address": f"{HOST}:{api_port}"},
            "etcd3": {"hosts": [endpoint.partition("://")[2] for endpoint in etcd.endpoints]},
            "bootstrap": {
                "dcs": {"ttl": 20, "loop_wait": 1, "retry_timeout": 3, "primary_start_timeout": 0},
                "initdb": ["no-sync", {"auth-host": "md5"}],
                "pg_hba": ["host all all 127.0.0.1/32 md5", "host replication all 127.0.0.1/32 md5"],
            },
            "postgresql": {
                "listen": f"{HOST}:{self.port}",
                "connect_address": f"{HOST}:{self.port}",
                "data_dir": f"{self.directory}/data",
                "bin_dir": str(PROGRAMS),
                "authentication": PASSWORDS,
                "parameters": {"unix_socket_directories": str(self.directory), "fsync": "off"},
                "basebackup": ["no-sync", {"checkpoint": "fast"}],
            },
        }

    @property
    def role(self) -> str:
        """`primary` or `replica`, if the server works."""
        time.sleep(PAUSE_SECONDS)
        try:
            with urlopen(self.url, timeout=2) as answer:
                found = json.load(answer)
        except HTTPError as refusal:
            refusal.close()
            return ""
        except OSError:
            return ""
        return str(found["role"]) if found["state"] in ("running", "streaming") else ""

    def kill_postgres(self) -> None:
        pid = int((self.directory / "data" / "postmaster.pid").read_text().splitlines()[0])
        os.kill(pid, signal.SIGKILL)

    def query(self, text: str) -> Any:
        with psycopg.connect(host=HOST, port=self.port, user="postgres", password="p", dbname="postgres") as connection:
            cursor = connection.execute(text)
            return cursor.fetchone() if cursor.description else None

    def ask_to_stop(self) -> None:
        self._process.terminate()

    def wait(self) -> None:
        try:
            self._process.wait(20)
        finally:
            os.killpg(self._process.pid, signal.SIGKILL) if self._process.poll() is None else None


@pytest.fixture
def servers() -> Iterator[list[Server]]:
    with Cluster(3) as etcd, reserved_ports(4) as ports, ExitStack() as stack:
        started = [Server(name, etcd, ports[2 * i], ports[2 * i + 1]) for i, name in enumerate(("one", "two"))]
        for server in started:
            stack.callback(server.wait)
        yield started
        for server in started:
            server.ask_to_stop()


@pytest.mark.timeout(200)
@pytest.mark.skipif(PROGRAMS is None, reason="no PostgreSQL: apt-get install postgresql")
@pytest.mark.skipif(shutil.which("unshare") is None, reason="no `unshare`")
def test_the_replica_takes_over(servers: list[Server]) -> None:
    def with_role(role: str) -> Server | None:
        return next((server for server in servers if server.role == role), None)

    primary = eventually(lambda: with_role("primary"), "primary", SECONDS)
    replica = eventually(lambda: with_role("replica"), "replica", SECONDS)
    primary.query("CREATE TABLE t AS SELECT 7 AS x")
    eventually(lambda: replica.query("SELECT to_regclass('t')") != (None,), "replication", SECONDS)
    primary.kill_postgres()
    eventually(lambda: replica.role == "primary", "new primary", SECONDS)
    assert replica.query("SELECT x FROM t") == (7,)
