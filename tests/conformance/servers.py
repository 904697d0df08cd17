"""Clusters of one member, of the real etcd (the oracle) or of etcdpy. Both take etcd's flags."""

from __future__ import annotations

import contextlib
import json
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from etcdpy.testing.cluster import PROGRAM
from tests.support.cluster import HOST, Cluster, eventually

from .wire import Answer, Closed, Wire

ETCD = shutil.which("etcd")
NO_ETCD = "no `etcd` on PATH (apt-get install etcd-server): the live comparison with the real server can't run"
NOT_3_4 = "the `etcd` on PATH is not 3.4, and later versions can't update a directory"
FLAGS = ("--heartbeat-interval=20", "--election-timeout=200")
REQUESTS_AT_ONCE = 100


class Server(NamedTuple):
    """A running member: where it listens and the ids it gave itself."""

    address: tuple[str, int]
    peer_address: tuple[str, int]
    member_id: str
    cluster_id: str

    @property
    def url(self) -> str:
        return "http://{}:{}".format(*self.address)

    @property
    def peer_url(self) -> str:
        return "http://{}:{}".format(*self.peer_address)


def etcd_version() -> str:
    """The version of the real etcd, such as `3.4.23`."""
    if ETCD is None:
        raise FileNotFoundError(NO_ETCD)
    return subprocess.check_output([ETCD, "--version"], text=True).split()[2]


def is_etcd_3_4() -> bool:
    """etcdpy answers as this version does."""
    return etcd_version().startswith("3.4.")


@contextlib.contextmanager
def etcd(*flags: str) -> Iterator[Server]:
    """Run the real etcd with the v2 API on."""
    if ETCD is None:
        raise FileNotFoundError(NO_ETCD)
    with _running([ETCD, "--enable-v2=true", "--unsafe-no-fsync"], flags) as server:
        yield server


@contextlib.contextmanager
def etcdpy(*flags: str, program: Sequence[str] = PROGRAM) -> Iterator[Server]:
    """Run etcdpy from this checkout."""
    with _running(program, ["--bcrypt-cost=4", *flags]) as server:
        yield server


@contextlib.contextmanager
def _running(program: Sequence[str], flags: Sequence[str]) -> Iterator[Server]:
    with Cluster(1, program=program, flags=[*FLAGS, *flags], start=False) as cluster:
        member = cluster.members[0]
        # The recorded answers have this name.
        member.command += ["--name=member", f"--initial-cluster=member={member.peer_url}"]
        cluster.start()
        address, peer_address = (HOST, member.port), (HOST, int(member.peer_url.rpartition(":")[2]))
        eventually(lambda: _stands_still(address), "decided cluster version")
        yield _describe(address, peer_address)


def _stands_still(address: tuple[str, int]) -> bool:
    """The cluster version, and the member's name and URLs, take an index each. Tests count indexes after that."""
    try:
        version = json.loads(get(address, "/version").body)
        return version["etcdcluster"] != "not_decided" and b'"clientURLs":["' in get(address, "/v2/members/leader").body
    except (ConnectionError, Closed):
        return False


def _describe(address: tuple[str, int], peer_address: tuple[str, int]) -> Server:
    answer = get(address, "/v2/members")
    member_id = json.loads(answer.body)["members"][0]["id"]
    return Server(address, peer_address, member_id, answer.header("X-Etcd-Cluster-Id") or "")


def write_often(server: Server, key: str, times: int) -> None:
    """Set the key so many times. This is quick, because many requests are sent before the first answer is read."""
    request = f"PUT /v2/keys{key}?value=x HTTP/1.1\r\nHost: {HOST}\r\n\r\n".encode()
    with contextlib.closing(Wire(server.address)) as wire:
        for done in range(0, times, REQUESTS_AT_ONCE):
            count = min(REQUESTS_AT_ONCE, times - done)
            wire.send(request * count)
            for _ in range(count):
                assert wire.read_answer().status in ("200 OK", "201 Created")


def get(address: tuple[str, int], target: str) -> Answer:
    """Send one GET on a connection of its own."""
    with contextlib.closing(Wire(address)) as wire:
        wire.send(f"GET {target} HTTP/1.1\r\nHost: {address[0]}\r\n\r\n".encode())
        return wire.read_answer()
