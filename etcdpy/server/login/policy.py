"""The access rules that all APIs share: whose root guards what, and the wait until a member is current enough.

A member that is behind does not know that authentication was enabled, or that a password has changed. After a start, it
may even lack writes that were acknowledged long ago. So a call first catches up with a ReadIndex, as far as its kind
requires. The users that then decide are in the same log as the data, and so they are never older than it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from enum import Enum, auto
from functools import partial
from typing import Any, Final, NamedTuple, Protocol

from cluster.errors import ClusterError
from cluster.members.membership import Membership
from etcdpy.base.protocol.freshness import SERIALIZABLE, Freshness, Patience, Progress
from etcdpy.server.login.credentials import Client, Credentials, wake
from etcdpy.server.login.gave_up import GaveUp

BRIEF_SECONDS: Final = 1.0
CONNECT_SECONDS: Final = 1.0
"""After its start, a member may need this long to connect to the others."""
POLL_SECONDS: Final = 0.05

CATCHING_UP: Final = "the member is still catching up after startup, so retry as for etcdserver: no leader"
"""Released versions of our client know by the last words that the request had no effect."""


class Api(Enum):
    """Each API has its own users, and its own switch for authentication."""

    V2 = auto()
    V3 = auto()


class Scope(NamedTuple):
    """The APIs whose users guard something, by the APIs that have authentication."""

    only_v2: tuple[Api, ...]
    only_v3: tuple[Api, ...]
    both: tuple[Api, ...]


V2_ADMINISTRATION: Final = Scope(only_v2=(Api.V2,), only_v3=(Api.V3,), both=(Api.V2,))
"""v2's members, users and roles, and the debug endpoints. Whoever adds a member receives all data."""

V3_API: Final = Scope(only_v2=(Api.V2,), only_v3=(Api.V3,), both=(Api.V3,))
"""Of v2's users, only administrators may use it. So an upgrade gives nobody new access."""

ALL_DATA: Final = Scope(only_v2=(Api.V2,), only_v3=(Api.V3,), both=(Api.V2, Api.V3))
"""A snapshot has the keys and password hashes of both APIs."""


class NotRoot(Exception):
    """The client is no administrator of this API."""

    def __init__(self, api: Api) -> None:
        super().__init__(api)
        self.api = api


class Node(Protocol):
    """A part of `etcdpy.server.cluster_service.Node`."""

    @property
    def status(self) -> Any: ...
    @property
    def membership(self) -> Membership: ...
    @property
    def request_timeout(self) -> float: ...
    def member_versions(self) -> Mapping[int, str | None]: ...
    def read_index(self, done: Callable[[Any], None]) -> object: ...


class AuthSwitch(Protocol):
    @property
    def enabled(self) -> bool: ...


class Users(NamedTuple):
    """The users of one API. `administrator` returns the name of one with the role root, or None, or raises `Busy`."""

    auth: AuthSwitch
    administrator: Callable[[Credentials], Awaitable[str | None]]


class Policy:
    """A member has one. Create it in the running event loop."""

    def __init__(self, node: Node, v2: Users, v3: Users) -> None:
        self._node = node
        self._v2 = v2
        self._v3 = v3
        self._loop = asyncio.get_running_loop()
        self._started_at = self._loop.time()
        self.has_caught_up = False
        self.on_caught_up: list[Callable[[], object]] = []

    def guards(self, scope: Scope) -> tuple[Api, ...]:
        if self._v2.auth.enabled:
            return scope.both if self._v3.auth.enabled else scope.only_v2
        return scope.only_v3 if self._v3.auth.enabled else ()

    async def root_of(self, api: Api, credentials: Credentials) -> str | None:
        """The name of an administrator, "" while the API has no authentication, and otherwise None."""
        return await (self._v2 if api is Api.V2 else self._v3).administrator(credentials)

    async def administrator(self, scope: Scope, credentials: Credentials) -> str:
        """Decides by this member's state. Returns the name of the v2 user, or "". Raises NotRoot."""
        while True:
            guards, v2_user = self.guards(scope), ""
            for api in guards:
                name = await self.root_of(api, credentials)
                if name is None:
                    raise NotRoot(api)
                if api is Api.V2:
                    v2_user = name
            if guards == self.guards(scope):  # they may have changed while a password was checked
                return v2_user

    async def catch_up(self, freshness: Freshness, client: Client | None = None) -> bool:
        """Returns whether the member is `CURRENT` for this call. Raises ClusterError if it lacks what is needed."""
        if self._progress >= freshness.wanted:
            return False
        failure = await self._read_index(freshness.patience, client)
        if failure is not None and self._progress < freshness.needed:
            try:
                raise failure
            finally:
                failure = None  # its traceback keeps this frame
        return failure is None

    async def catch_up_after_start(self) -> None:
        """Needs no call. So a member that has had a majority serves reads after losing it."""
        while not self.has_caught_up:
            with suppress(ClusterError):
                await self.catch_up(SERIALIZABLE)
                return
            await asyncio.sleep(POLL_SECONDS)

    def set_caught_up(self) -> None:
        """Call it after a successful ReadIndex."""
        self.has_caught_up = True
        while self.on_caught_up:
            self.on_caught_up.pop()()

    def grace_seconds(self) -> float:
        """The rest of the time that a normal startup may need. Until then, a request may wait for the member."""
        return max(0.0, self._started_at + self._node.request_timeout - self._loop.time())

    def serves_at_once(self, freshness: Freshness) -> bool:
        """Whether `catch_up` would neither wait nor fail."""
        progress = self._progress
        return progress >= freshness.wanted or (
            progress >= freshness.needed and self._gives_up(freshness.patience, 0.0)
        )

    def unready_reason(self) -> str:
        """The error message for a request that is refused because the member has not caught up."""
        return CATCHING_UP if self._node.status.lead else GaveUp.text

    @property
    def is_joining(self) -> bool:
        """Whether the member is replaying the time before it was added, when access rules may have been looser."""
        if self._progress > Progress.JOINED:
            return False
        own = self._node.membership.get(self._node.status.member_id)
        return own is None or not own.has_started

    @property
    def _progress(self) -> Progress:
        if self.has_caught_up:
            return Progress.CAUGHT_UP
        own = self._node.membership.get(self._node.status.member_id)
        return Progress.JOINED if own is None or own.is_learner or not own.name else Progress.STORED

    async def _read_index(self, patience: Patience, client: Client | None) -> Exception | None:
        begun = self._loop.time()
        if self._gives_up(patience, 0.0):
            return GaveUp()
        answer = _Answer(self, client, self._loop.create_future())
        self._node.read_index(answer.arrive)
        while patience is not Patience.TIMEOUT and not answer.has_arrived:
            if self._gives_up(patience, self._loop.time() - begun):
                return GaveUp()
            await asyncio.wait([answer.in_turn], timeout=POLL_SECONDS)
        return await answer.in_turn

    def _gives_up(self, patience: Patience, seconds: float) -> bool:
        if patience is Patience.BRIEF:
            return not self._node.status.lead or (self.has_caught_up and seconds > BRIEF_SECONDS)
        return patience is Patience.WITH_MAJORITY and self._is_cut_off()

    def _is_cut_off(self) -> bool:
        """Whether waiting would teach this member nothing: it has applied all that it knows to be committed, and is
        connected neither to a leader nor to a majority."""
        status, voters = self._node.status, self._node.membership.voters
        is_starting = not self.has_caught_up and self._loop.time() < self._started_at + CONNECT_SECONDS
        if is_starting or status.applied_index < status.raft_index:
            return False
        connected = {member for member, version in self._node.member_versions().items() if version is not None}
        has_other_leader = status.lead != status.member_id and status.lead in connected
        return not has_other_leader and 2 * len(connected.intersection(voters)) <= len(voters)


class _Answer:
    """To one call's ReadIndex. After an election, thousands arrive together, so each call goes on `in_turn`."""

    def __init__(self, policy: Policy, client: Client | None, in_turn: asyncio.Future[Exception | None]) -> None:
        self._policy, self._client, self.in_turn = policy, client, in_turn
        self.has_arrived = False

    def arrive(self, failure: Exception | None) -> None:
        self.has_arrived = True
        if failure is None and not self._policy.has_caught_up:
            self._policy.set_caught_up()
        wake(self._client, partial(self._resume, failure))

    def _resume(self, failure: Exception | None) -> None:
        if not self.in_turn.done():
            self.in_turn.set_result(failure)
