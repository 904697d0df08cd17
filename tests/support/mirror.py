"""A running `etcdpyctl mirror`."""

from __future__ import annotations

import shutil
import signal
import subprocess
from typing import Final, Self

from tests.support.cluster import Cluster, clean_environment, eventually
from tests.support.forking import ETCDPYCTL, Forked

ETCD: Final = shutil.which("etcd")
NO_ETCD: Final = "no `etcd` on PATH: apt-get install etcd-server"


def etcd_cluster(members: int = 1) -> Cluster:
    """A cluster of the real etcd."""
    flags = ["--heartbeat-interval=10", "--election-timeout=100"] if members == 1 else []  # it elects itself sooner
    return Cluster(members, program=[str(ETCD), "--enable-v2", "--unsafe-no-fsync"], flags=flags)


class Mirror:
    """Its lines on stderr are in `log`."""

    def __init__(self, source: Cluster, destination: Cluster, *flags: str) -> None:
        self._words = [ETCDPYCTL, "mirror", ",".join(source.endpoints), ",".join(destination.endpoints), *flags]
        self._log = destination.directory / "mirror.log"

    def __enter__(self) -> Self:
        with self._log.open("w") as log:
            self._process = Forked(self._words, stdout=subprocess.PIPE, stderr=log, text=True, env=clean_environment())
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    @property
    def log(self) -> str:
        return self._log.read_text()

    def wait_until_it_follows(self) -> None:
        eventually(lambda: "Following the source" in self.log or self._process.poll() is not None, "copy")
        assert self._process.poll() is None, self.log

    def kill(self) -> None:
        self._process.kill()
        self._process.communicate()

    def signal(self, number: int = signal.SIGTERM) -> None:
        self._process.send_signal(number)

    def end(self) -> tuple[int, str]:
        """Returns the exit code and the output."""
        output, _ = self._process.communicate(timeout=50)
        return self._process.returncode, output

    def cut_over(self) -> tuple[int, str]:
        self.signal()
        return self.end()
