"""The load of a guided build. Only `make wheel` runs all of it."""

import pytest

from etcdpy.testing import Cluster
from tools import training


@pytest.mark.parametrize("tls", [False, True])
def test_a_member_answers_each_kind_of_request_of_the_training(tls):
    with Cluster(1, tls=tls, flags=training.FLAGS) as cluster:
        training._load(cluster, 15)
        training._maintain(cluster)
        assert (cluster.directory / "backup.db").stat().st_size
        training._require_login(cluster)
        training._load(cluster, 2, login=True)
        metrics = cluster.members[0]._get("/metrics")[1].decode()
    for method in ("Put", "Range", "Txn"):
        assert f'grpc_code="OK",grpc_method="{method}"' in metrics
