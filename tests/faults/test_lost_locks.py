"""Locks and elections of all four clients, when the quorum is gone for longer than their TTL."""

import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from subprocess import PIPE, Popen

import pytest

from etcdpy.client import ClientClosed, Unavailable
from tests.etcdpy.client.kinds import any_client  # noqa: F401 - a fixture
from tests.support.cluster import Cluster, clean_environment, eventually

TTL = 5


@pytest.fixture(scope="module")
def cluster():
    with Cluster() as three:
        yield three


@contextmanager
def no_quorum(cluster):
    for member in cluster.members[1:]:
        member.kill()
    try:
        yield
    finally:
        cluster.start()


def test_a_reported_loss_is_final_and_an_unobserved_lock_survives(any_client, cluster, request):  # noqa: F811
    def campaign(client):
        with suppress(ClientClosed):
            while not is_over.is_set():
                election = client.election(f"{path}/election", "candidate", ttl=TTL)
                with suppress(Unavailable):
                    election.acquire()
                    elected.append(election)
                    election.wait_lost()
                    deposed.append(election)

    path, elected, deposed, is_over = f"/{request.node.callspec.id}", [], [], threading.Event()
    etcd, *candidates = (any_client(cluster.endpoints, timeout=3) for _ in range(3))
    unobserved, observed = (etcd.lock(f"{path}/{name}", ttl=TTL) for name in ("unobserved", "observed"))
    with ThreadPoolExecutor(2) as threads:
        campaigns = [threads.submit(campaign, client) for client in candidates]
        try:
            unobserved.acquire(), observed.acquire()
            token = observed.token
            eventually(lambda: elected, "leader")
            with no_quorum(cluster):
                eventually(lambda: deposed and not observed.held and unobserved._keeping.seconds_left < 0, "losses")
            eventually(lambda: len(elected) == 2, "new leader")
            assert [one.held for one in elected] == [False, True]

            eventually(lambda: unobserved._keeping.seconds_left > TTL / 2, "renewal")
            assert (unobserved.held, observed.held) == (True, False)
            assert observed.acquire(timeout=30)
            assert (observed.held, observed.token > token) == (True, True)
        finally:
            is_over.set()
            for client in candidates:
                client.close()
    for one in campaigns:
        one.result()


@pytest.mark.parametrize("api", ["v2", "v3"])
def test_etcdpyctl_keeps_a_lock_until_its_stopped_command_has_exited(cluster, api):
    """The command ignores SIGTERM and ends with its input. A longer grace period keeps SIGKILL out of the test."""
    program = "from etcdpy.cli import child, main; child.GRACE_SECONDS = 600; main.main()"
    script = "trap 'echo stopping' TERM; echo ready; read line; read line; exit 0"
    words = ["--endpoints", ",".join(cluster.endpoints), *(["v3"] if api == "v3" else []), "lock", "/job"]
    command = [sys.executable, "-c", program, *words, f"--ttl={TTL}", "--", "sh", "-c", script]
    with (
        cluster.client_v3() if api == "v3" else cluster.client() as etcd,
        Popen(command, stdin=PIPE, stdout=PIPE, stderr=PIPE, text=True, env=clean_environment()) as holder,
    ):
        assert holder.stdout.readline() == "ready\n"
        with no_quorum(cluster):
            assert holder.stdout.readline() == "stopping\n"
        successor = etcd.lock("/job", ttl=60)
        assert not successor.acquire(timeout=TTL)
        _, errors = holder.communicate(timeout=30)
        assert (holder.returncode, "was lost, so the command was stopped" in errors) == (1, True)
        assert successor.acquire(blocking=False)
