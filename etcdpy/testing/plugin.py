"""The pytest plugin: the fixtures `etcd`, `etcd_v3` and `etcd_cluster`, and members' logs in a failed test's report.

Every pytest run on a machine with etcdpy imports this module. So it imports pytest, and the rest only when it is
used."""

from __future__ import annotations

import sys
from collections.abc import Callable, Generator, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from etcdpy.client import Client, v3
    from etcdpy.testing.cluster import Cluster

LOG_CHARACTERS = 10_000

NewCluster = Callable[[], AbstractContextManager["Cluster"]]


@pytest.fixture(scope="session")
def _etcdpy_spares() -> NewCluster:
    """Makes clusters of one member. As a fixture of the session, it imports and starts what they need before a test's
    own fixtures mock anything."""
    from etcdpy.testing.system import require_unix

    try:
        require_unix()
    except OSError as error:
        raise pytest.fail.Exception(str(error), pytrace=False) from None
    with _real_files():
        from etcdpy.testing.cluster import Cluster
        from etcdpy.testing.forking import SERVER, template
        from etcdpy.testing.reaper import reaper

        template(SERVER)
        reaper()

    @contextmanager
    def new_cluster() -> Iterator[Cluster]:
        ending = ExitStack()
        with _real_files():
            # The data ends with the test, and a sync takes 20 ms on a Mac.
            cluster = ending.enter_context(Cluster(flags=["--unsafe-no-fsync"]))
        try:
            yield cluster
        finally:
            with _real_files():
                ending.close()

    return new_cluster


def _real_files() -> AbstractContextManager[object]:
    """Pauses pyfakefs if a test uses it, because members are processes, and see only the real file system."""
    pyfakefs = sys.modules.get("pyfakefs.fake_filesystem_unittest")
    patcher = pyfakefs and pyfakefs.Patcher.PATCHER
    return pyfakefs.Pause(patcher) if pyfakefs and patcher and patcher.is_patching else nullcontext()


@pytest.fixture
def etcd(_etcdpy_spares: NewCluster) -> Iterator[Client]:
    """Provide a v2 client for a new, empty, single-member cluster that lasts for one test."""
    with _etcdpy_spares() as cluster, cluster.client() as client:
        yield client


@pytest.fixture
def etcd_v3(_etcdpy_spares: NewCluster) -> Iterator[v3.Client]:
    """Provide a v3 client for a new, empty, single-member cluster that lasts for one test."""
    with _etcdpy_spares() as cluster, cluster.client_v3() as client:
        yield client


@pytest.fixture(scope="session")
def etcd_cluster(_etcdpy_spares: NewCluster) -> Iterator[Cluster]:
    """Provide a single-member `Cluster` for the whole session, for an application that starts only once.

    Its keys persist between tests. The `etcd` and `etcd_v3` fixtures use separate clusters.
    """
    with _etcdpy_spares() as cluster:
        yield cluster


@pytest.hookimpl(hookwrapper=True)  # pluggy has `wrapper=True` only since 1.1
def pytest_runtest_makereport() -> Generator[None, Any, None]:
    outcome = yield
    cluster = sys.modules.get("etcdpy.testing.cluster")
    if cluster is None or outcome.excinfo is not None or not (report := outcome.get_result()).failed:
        return
    with _real_files():
        logs = [(member.name, member.log_text) for one in cluster.running for member in one.members]
    for name, text in logs + cluster.logs_of_failures:
        report.sections.append((f"etcdpy member {name}", text[-LOG_CHARACTERS:]))
    cluster.logs_of_failures.clear()
