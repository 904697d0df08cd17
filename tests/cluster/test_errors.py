"""A program finds all errors in `cluster`, and none of them speaks of etcd's server."""

import inspect
import re

import pytest

import cluster
from cluster import errors
from cluster.members import membership
from cluster.storage import failures
from tests.support.documentation import ROOT


@pytest.mark.parametrize("module", [errors, membership, failures])
def test_all_errors_are_exported(module):
    for name, kind in inspect.getmembers(module, inspect.isclass):
        if issubclass(kind, Exception) and not name.startswith("_"):
            assert getattr(cluster, name) is kind


def test_the_errors_of_the_guide_are_exported():
    chapter = (ROOT / "docs/reference/use/raft.md").read_text().partition("\n## Errors\n")[2].partition("\n## ")[0]
    assert set(re.findall(r"`([A-Z]\w+)`", chapter)) - set(dir(cluster)) == {"OSError"}
    assert all(getattr(cluster, name) for name in dir(cluster) if name[0].isupper() and name != "TYPE_CHECKING")


def test_only_the_servers_clients_get_etcds_prefix():
    for _, kind in inspect.getmembers(errors, inspect.isclass):
        if issubclass(kind, cluster.ClusterError):
            error = kind(*inspect.signature(kind).parameters)
            assert "etcdserver" not in repr(error)
            if kind is not cluster.LeadershipLost:
                assert errors.text_for_clients(error) == f"etcdserver: {error}"
