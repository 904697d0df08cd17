"""The work without a request: ending TTLs and leases, compacting, renewing the secret, and comparing members.

The server and the simulator both add it to their replica.
"""

from __future__ import annotations

from cluster.process.runtime import Runtime
from cluster.replica import Replica
from etcdpy.server.config.config import Config
from etcdpy.server.member.corruption_check import CorruptionCheck
from etcdpy.server.member.hasher import Hasher
from etcdpy.server.member.initial_check import InitialCheck
from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.v2.expiry import Expiry
from etcdpy.server.v3.auth.secret_renewal import SecretRenewal
from etcdpy.server.v3.lease_expiry import LeaseExpiry
from etcdpy.server.v3.trimming import StartSteps, Trimming
from etcdpy.server.v3.upkeep import PERIODIC, Upkeep


def add_regular_work(
    replica: Replica, state: StateMachine, config: Config, runtime: Runtime, start_steps: StartSteps
) -> LeaseExpiry:
    """Returns the part that must know whether the ports for clients are open."""
    mode, (revisions, seconds) = config.auto_compaction_mode, config.auto_compaction_retention
    retention = int(seconds * 1e9) if mode == PERIODIC else revisions
    upkeep = Upkeep(replica.node, state.v3.store, mode, retention)
    replica.at_each_tick(Expiry(replica.node, state.v2.store).check)
    replica.at_each_tick(upkeep.check)
    trimming = Trimming(state.v3.store, replica.node.now_ns, start_steps)
    replica.at_each_tick(trimming.check)
    replica.while_replaying(trimming.catch_up)
    election_seconds, tick_seconds = config.election_timeout_ms / 1000, config.heartbeat_interval_ms / 1000
    lease_expiry = LeaseExpiry(
        replica.node, state.v3.store, election_seconds, tick_seconds, runtime.call_later, state.v3.is_corrupt
    )
    replica.at_each_tick(lease_expiry.check)
    replica.at_each_tick(SecretRenewal(replica.node, state.v3.auth).check)
    return lease_expiry


def add_corruption_checks(replica: Replica, state: StateMachine, config: Config, runtime: Runtime) -> InitialCheck:
    hasher = Hasher(replica, state, runtime)
    initial = InitialCheck(replica.node, hasher, config, runtime)
    replica.at_each_tick(hasher.tick)
    replica.at_each_tick(CorruptionCheck(replica.node, state.v3, hasher, config, runtime.monotonic).tick)
    replica.at_each_tick(initial.tick)
    return initial
