"""A cluster that starts with many keys, without writing them one by one."""

from __future__ import annotations

import time
from pathlib import Path

from cluster.bootstrap import InitialCluster
from cluster.codec import pack_value
from cluster.storage.snapshot_format import encoded
from etcdpy.member.state_machine import StateMachine
from etcdpy.offline.restore import restore
from etcdpy.v2.store.store import Store
from raft.messages import ConfState, Snapshot
from tests.support.cluster import Cluster


def cluster_with_keys(number: int, directory: str = "/many") -> Cluster:
    """One member, which must still be started. The names are those of `range(number)`, and so are the values."""
    cluster = Cluster(1, start=False)
    file = cluster.directory / "large.db"
    _write(file, number, directory)
    (member,) = cluster.members
    restore(file, InitialCluster(member.name, {member.name: (member.peer_url,)}, "etcd-cluster"), Path(member.data_dir))
    return cluster


def _write(file: Path, number: int, directory: str) -> None:
    store, now_ns = Store(), time.time_ns()
    for name in map(str, range(number)):
        store.set(f"{directory}/{name}", name, False, None, False, now_ns)
    position = Snapshot(1, 1, ConfState((1,), ()))
    file.write_bytes(b"".join(encoded(position, pack_value([None, now_ns]), StateMachine(store).dump())))
