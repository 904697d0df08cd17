"""The work without a request: ending TTLs and leases, compacting, renewing the secret, and comparing members.

The server and the simulator both add it to their replica.
"""

from __future__ import annotations

from cluster.replica import Replica
from cluster.runtime import Runtime
from etcdpy.config.config import Config
from etcdpy.member.corruption_check import CorruptionCheck
from etcdpy.member.hasher import Hasher
from etcdpy.member.initial_check import InitialCheck
from etcdpy.member.state_machine import StateMachine
from etcdpy.v2.expiry import Expiry
from etcdpy.v3.auth.secret_renewal import SecretRenewal
from etcdpy.v3.lease_expiry import LeaseExpiry
from etcdpy.v3.trimming import StartSteps, Trimming
from etcdpy.v3.upkeep import PERIODIC, Upkeep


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
