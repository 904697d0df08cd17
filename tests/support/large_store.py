"""A cluster that starts with many keys, without writing them one by one."""

from __future__ import annotations

import time
from pathlib import Path

from cluster.codec import pack_value
from cluster.start.bootstrap import InitialCluster
from cluster.storage.snapshot_format import encoded
from etcdpy.recovery.restore import restore
from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.v2.store.store import Store
from etcdpy.server.v3.commands import Put
from raft.messages import ConfState, Snapshot
from tests.support.cluster import Cluster


def cluster_with_keys(number: int, directory: str = "/many") -> Cluster:
    """One member, which must still be started. The names are those of `range(number)`, and so are the values."""
    store, now_ns = Store(), time.time_ns()
    for name in map(str, range(number)):
        store.set(f"{directory}/{name}", name, False, None, False, now_ns)
    return _restored(StateMachine(store))


def cluster_with_v3_keys(number: int, *flags: str) -> Cluster:
    """The same for v3. The keys are `many/000000` and so on."""
    machine = StateMachine(Store())
    for name in range(number):
        machine.v3.store.put(Put(b"many/%06d" % name, b"x"))
    return _restored(machine, *flags)


def _restored(machine: StateMachine, *flags: str) -> Cluster:
    cluster = Cluster(1, start=False, flags=flags)
    file = cluster.directory / "large.db"
    position = Snapshot(1, 1, ConfState((1,), ()))
    file.write_bytes(b"".join(encoded(position, pack_value([None, time.time_ns()]), machine.dump())))
    (member,) = cluster.members
    restore(file, InitialCluster(member.name, {member.name: (member.peer_url,)}, "etcd-cluster"), Path(member.data_dir))
    return cluster
