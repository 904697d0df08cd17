"""Turns a data directory into a replica on the real disk and network. `open_member` and etcdpy's server share this."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from cluster.process.runtime import real_runtime
from cluster.replica import Replica, ReplicaConfig
from cluster.start.bootstrap import InitialCluster, create_first_member, create_joining_member, other_peer_urls
from cluster.start.joining import fetch_membership
from cluster.state_machine import StateMachine
from cluster.storage.data_dir import DataDir
from cluster.storage.disk import Disk, RealDisk
from cluster.storage.durable import OpenedStorage, StorageConfig, open_storage, storage_exists
from cluster.storage.syncer import Syncer
from cluster.transport.dial import Dialler
from cluster.transport.handshake import Identity
from cluster.transport.transport import Transport


@dataclass(frozen=True)
class Assembly:
    """`peer_urls` are this member's own."""

    directory: DataDir
    initial: InitialCluster
    peer_urls: tuple[str, ...]
    dialler: Dialler
    config: ReplicaConfig
    storage: StorageConfig

    async def ensure_files(self, empty_state: Callable[[], Iterable[bytes]], *, joins: bool) -> None:
        """At the first start, it founds a cluster or joins one. Raises CannotJoin, NoPeerAnswers."""
        initial = self.initial
        if storage_exists(RealDisk(), self.directory.wal_dir):
            return
        if not joins:
            create_first_member(RealDisk(), self.directory, initial, empty_state())
            return
        membership = await fetch_membership(other_peer_urls(initial), initial.peer_urls[initial.name], self.dialler)
        create_joining_member(RealDisk(), self.directory, initial, membership, empty_state())

    def open_files(self, disk: Disk, syncer: Syncer, *, hopeful: bool = False) -> OpenedStorage:
        """See `open_storage`."""
        directory = self.directory
        return open_storage(disk, directory.wal_dir, directory.snap_dir, syncer, config=self.storage, hopeful=hopeful)

    def open_replica(self, files: OpenedStorage, state_machine: StateMachine) -> tuple[Replica, Transport]:
        """The replica is not started yet. After an error, the files are closed."""
        ids, runtime = files.metadata, real_runtime(asyncio.get_running_loop())
        runtime = runtime._replace(run_in_child=None)  # a fork would break a program's files, locks and threads
        identity = Identity(ids.cluster_id, ids.member_id, self.config.version, self.peer_urls, self.initial.token)
        try:
            transport = Transport(identity, dialler=self.dialler, snapshots=files.snapshots, random=random.Random())
            replica = Replica(files, state_machine, transport, runtime, self.config)
            transport.snapshot_room = replica.disk
            return replica, transport
        except BaseException:
            files.storage.close()
            raise
