"""Runs a Raft member on a real machine: its log, snapshots, connections, membership and main loop.

Begin with `open_member`. docs/use/raft.md is the guide.

These are the public names. Each module is imported when one of its names is first used, because programs that need few
of them, such as `etcdpyctl`, must start quickly.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

import etcdpy.base.moved

if TYPE_CHECKING:
    from cluster.embedded.blocking import BlockingMember as BlockingMember
    from cluster.embedded.comparison import StateDiffers as StateDiffers
    from cluster.embedded.machine import ApplyFailed as ApplyFailed
    from cluster.embedded.member import LocalMember as LocalMember
    from cluster.embedded.opening import open_member as open_member
    from cluster.embedded.recovery import force_new_cluster as force_new_cluster
    from cluster.errors import Cancelled as Cancelled
    from cluster.errors import CheckpointFailed as CheckpointFailed
    from cluster.errors import ClusterError as ClusterError
    from cluster.errors import LeaderChanged as LeaderChanged
    from cluster.errors import LeadershipLost as LeadershipLost
    from cluster.errors import LearnerNotReady as LearnerNotReady
    from cluster.errors import NoSpace as NoSpace
    from cluster.errors import NotCapable as NotCapable
    from cluster.errors import NotEnoughStartedMembers as NotEnoughStartedMembers
    from cluster.errors import RequestTimeout as RequestTimeout
    from cluster.errors import RequestTimeoutLeaderFailure as RequestTimeoutLeaderFailure
    from cluster.errors import RequestTooLarge as RequestTooLarge
    from cluster.errors import Stopped as Stopped
    from cluster.errors import TooManyRequests as TooManyRequests
    from cluster.errors import Unhealthy as Unhealthy
    from cluster.members.cluster_version import ProgramTooOld as ProgramTooOld
    from cluster.members.cluster_version import Version as Version
    from cluster.members.membership import MemberExists as MemberExists
    from cluster.members.membership import MemberNotFound as MemberNotFound
    from cluster.members.membership import MemberRemoved as MemberRemoved
    from cluster.members.membership import MembershipError as MembershipError
    from cluster.members.membership import PeerUrlExists as PeerUrlExists
    from cluster.members.membership import TooManyLearners as TooManyLearners
    from cluster.process.runtime import Runtime as Runtime
    from cluster.process.runtime import real_runtime as real_runtime
    from cluster.replica import Replica as Replica
    from cluster.replica import ReplicaConfig as ReplicaConfig
    from cluster.start.bootstrap import CannotJoin as CannotJoin
    from cluster.start.bootstrap import InitialCluster as InitialCluster
    from cluster.start.bootstrap import create_first_member as create_first_member
    from cluster.start.joining import NoPeerAnswers as NoPeerAnswers
    from cluster.state_machine import DumpFailed as DumpFailed
    from cluster.state_machine import FrozenState as FrozenState
    from cluster.state_machine import Position as Position
    from cluster.state_machine import StateMachine as StateMachine
    from cluster.state_machine import UnknownCommand as UnknownCommand
    from cluster.storage.data_dir import DataDir as DataDir
    from cluster.storage.data_dir import DataDirInUse as DataDirInUse
    from cluster.storage.disk import RealDisk as RealDisk
    from cluster.storage.durable import open_storage as open_storage
    from cluster.storage.failures import DataCorrupt as DataCorrupt
    from cluster.storage.failures import DataLost as DataLost
    from cluster.storage.failures import DiskFull as DiskFull
    from cluster.storage.failures import StorageFailed as StorageFailed
    from cluster.storage.snapshot_format import CorruptSnapshot as CorruptSnapshot
    from cluster.storage.syncer import WorkerThread as WorkerThread
    from cluster.storage.wal.record import CorruptLog as CorruptLog
    from cluster.tls.contexts import TlsConfig as TlsConfig
    from cluster.tls.contexts import TlsError as TlsError
    from cluster.transport.dial import DialError as DialError
    from cluster.transport.dial import Dialler as Dialler
    from cluster.transport.handler import peer_handler as peer_handler
    from cluster.transport.handshake import Identity as Identity
    from cluster.transport.transport import Transport as Transport
    from etcdpy.base.names.resolver import DnsError as DnsError

etcdpy.base.moved.keep_old_paths(__name__)

_MODULES = {
    "open_member": "embedded.opening",
    "LocalMember": "embedded.member",
    "ApplyFailed": "embedded.machine",
    "RequestTimeout": "errors",
    "MembershipError": "members.membership",
    "TlsConfig": "tls.contexts",
    "InitialCluster": "start.bootstrap",
    "create_first_member": "start.bootstrap",
    "ClusterError": "errors",
    "Replica": "replica",
    "ReplicaConfig": "replica",
    "Runtime": "process.runtime",
    "real_runtime": "process.runtime",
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
    "force_new_cluster": "embedded.recovery",
    "BlockingMember": "embedded.blocking",
    "FrozenState": "state_machine",
    "UnknownCommand": "state_machine",
    "Cancelled": "errors",
    "Stopped": "errors",
    "RequestTimeoutLeaderFailure": "errors",
    "LeaderChanged": "errors",
    "LeadershipLost": "errors",
    "TooManyRequests": "errors",
    "CheckpointFailed": "errors",
    "NoSpace": "errors",
    "RequestTooLarge": "errors",
    "NotEnoughStartedMembers": "errors",
    "Unhealthy": "errors",
    "NotCapable": "errors",
    "LearnerNotReady": "errors",
    "MemberExists": "members.membership",
    "MemberNotFound": "members.membership",
    "MemberRemoved": "members.membership",
    "PeerUrlExists": "members.membership",
    "TooManyLearners": "members.membership",
    "DataCorrupt": "storage.failures",
    "DataLost": "storage.failures",
    "DiskFull": "storage.failures",
    "StorageFailed": "storage.failures",
    "DumpFailed": "state_machine",
    "CorruptLog": "storage.wal.record",
    "CorruptSnapshot": "storage.snapshot_format",
    "DataDirInUse": "storage.data_dir",
    "CannotJoin": "start.bootstrap",
    "NoPeerAnswers": "start.joining",
    "ProgramTooOld": "members.cluster_version",
    "Version": "members.cluster_version",
    "StateDiffers": "embedded.comparison",
    "TlsError": "tls.contexts",
    "DialError": "transport.dial",
    "DnsError": "embedded.opening",
}


def __dir__() -> list[str]:
    return [*globals(), *_MODULES]


if not TYPE_CHECKING:  # a type checker would accept any name

    def __getattr__(name: str) -> object:
        if name not in _MODULES:
            raise AttributeError(f"module 'cluster' has no attribute {name!r}")
        return getattr(import_module(f"cluster.{_MODULES[name]}"), name)
