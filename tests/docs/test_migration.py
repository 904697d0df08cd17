"""The steps in docs/run/migration.md, with a real etcd, and with clients that were written for it."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from urllib.parse import urlsplit

import etcd
import pytest

from tests.support.cluster import STEADY, Cluster, clean_environment, eventually
from tests.support.documentation import examples
from tests.support.mirror import ETCD, NO_ETCD, etcd_cluster

PAGE = "docs/run/migration.md"
FOLLOWS = "All keys are copied. Following the source"
TTL = 20
PAUSE_SECONDS = 0.01


def client(cluster: Cluster) -> etcd.Client:
    """python-etcd, as its users configure it."""
    url = urlsplit(cluster.endpoints[0])
    ca = str(cluster.ca) if cluster.ca else None
    return etcd.Client(host=url.hostname, port=url.port, protocol=url.scheme, ca_cert=ca, allow_reconnect=True)


def count(reader: etcd.Client) -> int:
    """0 before the first write has arrived."""
    with suppress(etcd.EtcdKeyNotFound):
        return int(reader.read("/app/count").value)
    return 0


class Application:
    """A client that writes: it counts, and keeps itself registered."""

    def __init__(self) -> None:
        self.counted = 0

    @contextmanager
    def running(self, cluster: Cluster) -> Iterator[None]:
        connection, ended = client(cluster), threading.Event()

        def work() -> None:
            while not ended.wait(PAUSE_SECONDS):
                connection.write("/services/app", "10.0.0.7:80", ttl=TTL)
                if self.counted:
                    assert connection.read("/app/count").value == str(self.counted)
                connection.write("/app/count", str(self.counted + 1))
                self.counted += 1

        thread = threading.Thread(target=work)
        thread.start()
        try:
            yield
        finally:
            ended.set()
            thread.join()


@contextmanager
def mirror(command: str, old: Cluster, new: Cluster, directory: Path) -> Iterator[subprocess.Popen[str]]:
    """Executes the command of the page, and returns when it follows the source."""
    addresses = {"OLD": ",".join(old.endpoints), "NEW": ",".join(new.endpoints)}
    path = {"PATH": f"{Path(sys.prefix, 'bin')}:{os.environ['PATH']}"}
    log = directory / "mirror.log"
    with log.open("w") as errors:
        process = subprocess.Popen(
            ["bash", "-c", f"exec {command}"],
            cwd=directory,
            env=clean_environment() | addresses | path,
            stdout=subprocess.PIPE,
            stderr=errors,
            text=True,
        )
    try:
        eventually(lambda: FOLLOWS in log.read_text() or process.poll() is not None, "mirror")
        assert process.poll() is None, log.read_text()
        yield process
    finally:
        process.kill()
        process.communicate()


def cut_over(process: subprocess.Popen[str]) -> str:
    """As with Ctrl-C."""
    process.send_signal(signal.SIGINT)
    output, _ = process.communicate(timeout=40)
    assert process.returncode == 0, output
    return output


@pytest.mark.skipif(ETCD is None, reason=NO_ETCD)
@pytest.mark.long
def test_clients_move_to_etcdpy_and_back_without_losing_a_write(tmp_path: Path) -> None:
    _, there, back = examples(PAGE, "sh", chapter="Move v2 with the mirror")
    (tmp_path / "pki").mkdir()
    with etcd_cluster(3) as old, Cluster(3, tls=True, flags=[STEADY]) as new, etcd_cluster() as empty:
        assert new.ca is not None
        (tmp_path / "pki" / "ca.pem").symlink_to(new.ca)
        writer, reader = Application(), client(new)
        client(old).write("/config/color", "red")
        with mirror(there, old, new, tmp_path) as process:
            with writer.running(old):
                assert reader.read("/config/color", quorum=True).value == "red"
                eventually(lambda: count(reader) > 20, "changes at the new cluster")
            assert cut_over(process).startswith("Equal: ")
        with writer.running(new):
            assert reader.read("/services/app").value == "10.0.0.7:80"
            reached = writer.counted
            eventually(lambda: writer.counted > reached + 10, "writes")
        assert reader.read("/app/count").value == str(writer.counted)

        with mirror(back, empty, new, tmp_path) as process:
            cut_over(process)
        assert client(empty).read("/app/count").value == str(writer.counted)
        assert client(empty).read("/services/app").ttl > 0
