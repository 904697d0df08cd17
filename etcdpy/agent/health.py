"""What a running agent knows about its host, from its latest linearizable read.

A server host *works* only if that read goes through its own member. Startup ends once, when the host works and its
member votes; an outage doesn't undo it. For example, if the member crashes and is restarted while the other members
keep the quorum, the agent goes from READY to MEMBER_DOWN and back.
"""

from __future__ import annotations

from enum import Enum, auto


class Health(Enum):
    STARTING = auto()
    STARTING_WITHOUT_CLUSTER = auto()
    ALMOST_READY = auto()
    """The host works, but startup has steps left."""
    READY = auto()
    MEMBER_DOWN = auto()
    CLUSTER_LOST = auto()

    @property
    def has_started(self) -> bool:
        return self in (Health.READY, Health.MEMBER_DOWN, Health.CLUSTER_LOST)

    @property
    def works(self) -> bool:
        return self in (Health.ALMOST_READY, Health.READY)

    @property
    def is_lost(self) -> bool:
        return self in (Health.STARTING_WITHOUT_CLUSTER, Health.CLUSTER_LOST)

    def why_not_ready(self) -> str | None:
        if self.is_lost:
            return "the cluster doesn't respond"
        if not self.has_started:
            return "it is starting, or its member doesn't vote yet"
        return None if self.works else "this host's member doesn't respond"

    def after_success(self) -> Health:
        return Health.READY if self.has_started else Health.ALMOST_READY

    def after_member_failure(self) -> Health:
        return Health.MEMBER_DOWN if self.has_started else Health.STARTING

    def after_cluster_failure(self) -> Health:
        return Health.CLUSTER_LOST if self.has_started else Health.STARTING_WITHOUT_CLUSTER
