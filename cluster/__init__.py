"""Runs a Raft member on a real machine: its log, snapshots, connections, membership and main loop.

Begin with `open_member`. docs/raft.md has an example.

These are the public names. Each module is imported when one of its names is first used, because programs that need few
of them, such as `etcdpyctl`, must start quickly.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from cluster.bootstrap import InitialCluster as InitialCluster
    from cluster.bootstrap import create_first_member as create_first_member
    from cluster.embedded.machine import ApplyFailed as ApplyFailed
    from cluster.embedded.member import LocalMember as LocalMember
    from cluster.embedded.opening import open_member as open_member
    from cluster.errors import ClusterError as ClusterError
    from cluster.errors import RequestTimeout as RequestTimeout
    from cluster.members.membership import MembershipError as MembershipError
    from cluster.replica import Replica as Replica
    from cluster.replica import ReplicaConfig as ReplicaConfig
    from cluster.runtime import Runtime as Runtime
    from cluster.runtime import real_runtime as real_runtime
    from cluster.state_machine import Position as Position
    from cluster.state_machine import StateMachine as StateMachine
    from cluster.storage.data_dir import DataDir as DataDir
    from cluster.storage.disk import RealDisk as RealDisk
    from cluster.storage.durable import open_storage as open_storage
    from cluster.storage.syncer import WorkerThread as WorkerThread
    from cluster.tls.contexts import TlsConfig as TlsConfig
    from cluster.transport.dial import Dialler as Dialler
    from cluster.transport.handler import peer_handler as peer_handler
    from cluster.transport.handshake import Identity as Identity
    from cluster.transport.transport import Transport as Transport

_MODULES = {
    "open_member": "embedded.opening",
    "LocalMember": "embedded.member",
    "ApplyFailed": "embedded.machine",
    "RequestTimeout": "errors",
    "MembershipError": "members.membership",
    "TlsConfig": "tls.contexts",
    "InitialCluster": "bootstrap",
    "create_first_member": "bootstrap",
    "ClusterError": "errors",
    "Replica": "replica",
    "ReplicaConfig": "replica",
    "Runtime": "runtime",
    "real_runtime": "runtime",
    "Position": "state_machine",
    "StateMachine": "state_machine",
    "DataDir": "storage.data_dir",
    "RealDisk": "storage.disk",
    "open_storage": "storage.durable",
    "WorkerThread": "storage.syncer",
    "Dialler": "transport.dial",
    "peer_handler": "transport.handler",
    "Identity": "transport.handshake",
    "Transport": "transport.transport",
}


def __getattr__(name: str) -> object:
    if name not in _MODULES:
        raise AttributeError(f"module 'cluster' has no attribute {name!r}")
    return getattr(import_module(f"cluster.{_MODULES[name]}"), name)
