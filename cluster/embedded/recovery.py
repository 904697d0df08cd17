"""`force_new_cluster`: going on with one member after the quorum is lost for good."""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import closing

from cluster.embedded.machine import CheckedMachine, Replicable
from cluster.embedded.peer_port import checked_urls
from cluster.embedded.versions import with_checked_versions
from cluster.members.cluster_version import ClusterVersion
from cluster.recovery import new_cluster
from cluster.replica import ReplicaConfig
from cluster.storage.data_dir import DataDir
from cluster.storage.disk import RealDisk
from cluster.storage.durable import open_storage, storage_exists
from cluster.storage.syncer import WorkerThread


async def force_new_cluster(
    state_machine: Replicable,
    *,
    data_dir: str | os.PathLike[str],
    url: str | Sequence[str] | None = None,
    config: ReplicaConfig = ReplicaConfig(),  # noqa: B008 - immutable
) -> None:
    """Recover from a permanent loss of quorum by making a stopped member the only member of its cluster.

    Afterwards, open the member as usual. Commands that never reached it are lost, and the other members must never run
    with their old data again. Call this once, not at every startup, where it would remove any new members.

    Args:
        url: A new peer URL, if the data has moved to another host.

    Raises:
        ValueError: `data_dir` contains no member data.
    """
    machine, path = CheckedMachine(state_machine), os.fspath(data_dir)
    config = with_checked_versions(config)
    urls = () if url is None else checked_urls("url", url, has_tls="https://" in str(url))
    no_data = ValueError(f"data_dir {path} has no data: expected the directory of a member that has run")
    if not RealDisk().exists(path):
        raise no_data
    with closing(DataDir.open(path)) as directory:
        if not storage_exists(RealDisk(), directory.wal_dir):
            raise no_data
        files = open_storage(RealDisk(), directory.wal_dir, directory.snap_dir, WorkerThread())
        try:
            if new_cluster.has_no_data(files):
                raise no_data
            await new_cluster.force_new_cluster(files, machine, ClusterVersion(config.version, config.since), urls)
        except BaseException:
            files.storage.close()
            raise
