"""Decides whether a call may begin (etcd 3.5, v3rpc/interceptor.go).

The order is: startup, the cluster's version, the rule for learners, `hasleader`, the method's `freshness`, and
the user. So a member that is behind doesn't decide by users and roles that have changed since.
"""

from __future__ import annotations

from typing import Any, Final

from etcdpy.base.protocol.freshness import LINEARIZABLE, OPTIONAL, SERIALIZABLE
from etcdpy.base.protocol.methods import DEFRAGMENT, LEASE_KEEP_ALIVE, SNAPSHOT, STATUS, Method, Who
from etcdpy.base.protocol.startup import OWN_AGENT
from etcdpy.server.v3.errors import LEARNER_REFUSES, NO_LEADER, UNAVAILABLE, ErrorKind, RequestError
from etcdpy.server.v3.rpc.access import Access
from etcdpy.server.v3.rpc.call import Call
from etcdpy.server.v3.rpc.startup_queue import StartupQueue, Wait
from etcdpy.server.v3.service import Service

STOPPED: Final = ErrorKind(UNAVAILABLE, "etcdserver: server stopped")

_ABOUT_THIS_MEMBER: Final = (STATUS, SNAPSHOT, DEFRAGMENT)


class Admission:
    """After `stop`, nothing begins that may last."""

    def __init__(self, service: Service, access: Access) -> None:
        self._service = service
        self._access = access
        self.is_stopped = False
        self._queue = StartupQueue(access.policy)

    def stop(self) -> None:
        self.is_stopped = True
        self._queue.release_all(STOPPED)

    def has_leader(self) -> bool:
        return self._service.cluster.node.status.lead != 0

    def has_lost_leader(self) -> bool:
        return self._access.policy.has_caught_up and not self.has_leader()

    def wait_for_startup(self, method: Method, call: Call, request: Any) -> Wait | None:
        """Begins the wait of a call that the member can't serve before it has caught up. Otherwise returns None."""
        policy = self._access.policy
        if policy.has_caught_up or self._serves_early(method, call, request):
            return None
        seconds = 0.0 if call.work.share.agent.startswith(OWN_AGENT) else policy.grace_seconds()
        if call.patience is not None:
            seconds = min(seconds, call.patience)
        wait = self._queue.begin_wait(call.work, request, seconds)
        if self.is_stopped:
            self._queue.release(wait, STOPPED)
        return wait

    def _serves_early(self, method: Method, call: Call, request: Any) -> bool:
        if call.may_go_elsewhere and method not in _ABOUT_THIS_MEMBER:
            return False  # even a login: this member's users may be stale
        if method.changes and self._service.cluster.node.disk.lacks_space:
            return True  # the client gets the more useful error
        if call.requires_leader or method is LEASE_KEEP_ALIVE:
            return False
        if method.needs_version and not self._service.is_capable:
            return False
        if method in _ABOUT_THIS_MEMBER:
            return True
        return self._access.policy.serves_at_once(method.freshness) and not request.get("linearizable")

    def refusal(self, call: Call, on_learners: bool) -> RequestError | None:
        """The steps that need no waiting. Requests for keys take the others in `kv.py`."""
        if not on_learners and self._service.is_learner:
            return RequestError(LEARNER_REFUSES)
        if call.requires_leader and not self.has_leader():
            return RequestError(NO_LEADER)
        return None

    def admit_at_once(self, method: Method, call: Call) -> Call | None:
        """For a stream. None if `admit` may have to wait, or would refuse the call."""
        access = self._access
        is_fresh = access.policy.has_caught_up and method.freshness.wanted <= SERIALIZABLE.wanted
        if self.is_stopped or not is_fresh or not self._service.is_capable or self.refusal(call, method.on_learners):
            return None
        if access.shuts_out(call) or (call.token is not None and not access.name_of(call)):
            return None
        call = access.lasting(call)
        try:
            access.authorize(method.who, call)
        except RequestError:
            return None
        return call

    async def admit(self, method: Method, call: Call) -> Call:
        """Returns the call for the service, which must begin at once. Raises RequestError."""
        verified = await self.prepare(method, call, False)
        self._access.authorize(method.who, verified)
        return verified

    async def prepare(self, method: Method, call: Call, is_linearizable: bool) -> Call:
        """All steps but the last."""
        access, may_last = self._access, method.waits or method.streams_responses
        if self.is_stopped and may_last:
            raise RequestError(STOPPED)
        if method.needs_version:
            await self._service.check_version()
        refusal = self.refusal(call, method.on_learners)
        if refusal is not None:
            raise refusal
        freshness = LINEARIZABLE if is_linearizable else method.freshness
        await access.catch_up(freshness, call)
        if freshness.wanted < LINEARIZABLE.wanted and call.token is not None and not access.name_of(call):
            await access.catch_up(OPTIONAL, call)
        if method.who is not Who.ANYONE:
            call = await access.verified(call)
        return access.lasting(call) if may_last else call
