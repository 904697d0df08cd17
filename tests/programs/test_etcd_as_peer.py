"""A cluster can't have members of both etcd and etcdpy. Whatever meets etcd says so, and changes nothing there."""

import pytest

from etcdpy.testing.cluster import PROGRAM
from tests.support import forking
from tests.support.cluster import Cluster, clean_environment, eventually
from tests.support.etcd_data import NO_FSYNC
from tests.support.programs import program
from tests.support.v3 import call

IS_ETCD = "runs etcd, not etcdpy"


@pytest.fixture(params=[None, "3.5.36", "3.6.5"], ids=["3.4", "3.5", "3.6"])
def etcd(request):
    with Cluster(3, flags=[NO_FSYNC], program=[program("etcd", request.param)]) as cluster:
        yield cluster


def etcdpyctl(*words):
    return forking.run(forking.ETCDPYCTL, *map(str, words), env=clean_environment())


def test_members_and_tools_name_etcd(etcd, tmp_path):
    first, _, last = etcd.members
    members = call(first, "cluster/member/list", {})["members"]
    last.kill()
    last.command[:1] = PROGRAM
    (empty := tmp_path / "empty").mkdir()
    for directory, reason in ((empty, IS_ETCD), (last.data_dir, "files of etcd")):
        flags = f"--data-dir={directory}", f"--name={last.name}", f"--endpoints={first.endpoint}"
        done = etcdpyctl("member", "rebuild", *flags)
        assert done.returncode == 1
        assert reason in done.stderr
    assert not (last.data_dir / "lock").exists()

    done = etcdpyctl("--endpoints", first.endpoint, "snapshot", "save", tmp_path / "backup.db")
    assert done.returncode == 1
    assert IS_ETCD in done.stderr
    assert "etcdctl snapshot save" in done.stderr

    last.command += [f"--data-dir={empty}", "--initial-cluster-state=existing"]
    last.start()
    assert last.wait() == 1
    assert IS_ETCD in last.log_text.splitlines()[-1]

    last.command.append("--initial-cluster-state=new")
    last.start()
    for event in ("peer rejected our connection", "peer connection rejected"):
        eventually(lambda e=event: any(e in line and IS_ETCD in line for line in last.log_text.splitlines()), event)
    assert call(first, "cluster/member/list", {})["members"] == members
