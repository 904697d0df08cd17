"""The pytest plugin: the fixtures `etcd` and `etcd_v3`, and members' logs in the report of a failed test.

Every pytest run on a machine with etcdpy imports this module. So it imports pytest, and the rest only when it is
used."""

from __future__ import annotations

import sys
from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from etcdpy.client import Client, v3
    from etcdpy.testing.spare import Spares

LOG_CHARACTERS = 10_000


@pytest.fixture(scope="session")
def _etcdpy_spares() -> Iterator[Spares]:
    from etcdpy.testing.spare import Spares

    with Spares() as spares:
        yield spares


@pytest.fixture
def etcd(_etcdpy_spares: Spares) -> Iterator[Client]:
    """A client of a new cluster with one member and an empty store."""
    with _etcdpy_spares.take() as cluster, cluster.client() as client:
        yield client


@pytest.fixture
def etcd_v3(_etcdpy_spares: Spares) -> Iterator[v3.Client]:
    """The same for the v3 API."""
    with _etcdpy_spares.take() as cluster, cluster.client_v3() as client:
        yield client


@pytest.hookimpl(hookwrapper=True)  # pluggy has `wrapper=True` only since 1.1
def pytest_runtest_makereport() -> Generator[None, Any, None]:
    outcome = yield
    cluster = sys.modules.get("etcdpy.testing.cluster")
    if cluster is None or outcome.excinfo is not None or not (report := outcome.get_result()).failed:
        return
    logs = [(member.name, member.log_text) for one in cluster.running for member in one.members]
    for name, text in logs + cluster.logs_of_failures:
        report.sections.append((f"etcdpy member {name}", text[-LOG_CHARACTERS:]))
    cluster.logs_of_failures.clear()
