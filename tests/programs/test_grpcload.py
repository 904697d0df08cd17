"""The load generator for gRPC counts only calls that had their effect."""

import shutil
import sys
from pathlib import Path

import pytest

from bench import grpc
from bench.errors import BenchError
from bench.servers import Product, plan, run

pytestmark = pytest.mark.skipif(shutil.which("go") is None, reason="Go is not installed")


def test_each_work_runs_and_a_wrong_response_is_an_error(tmp_path):
    with run(plan(Product("etcdpy", str(Path(sys.executable).with_name("etcdpy"))), tmp_path)) as cluster:
        leader = [cluster.leader()]
        with pytest.raises(BenchError, match="wrong value"):
            grpc.load(leader, work="range")
        assert grpc.load(leader, work="put", connections=2, calls=8, keys=600).calls == 600
        for work in ("txn", "range", "list", "watch"):
            assert grpc.load(leader, work=work, connections=2, calls=2, keys=600, duration="50ms").calls > 0
        grpc.token_of_a_new_user(leader[0].address)
        with pytest.raises(BenchError, match="grpc-status 3: etcdserver: user name is empty"):
            grpc.load(leader, work="put")
