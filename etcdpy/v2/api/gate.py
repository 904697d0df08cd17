"""Decides who may use the endpoints that have no keys: members, users, statistics, snapshots.

A member that is behind does not know that authentication was enabled, or that a password has changed. What these
endpoints show or change may be newer than its state. So it first catches up, with a ReadIndex request.

The users of the other API count, too. While only that API has authentication, its administrators alone may change the
cluster. Otherwise, anybody could add a member, which receives all data.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple

from cluster.errors import ClusterError
from etcdpy.cluster_service import ClusterService
from etcdpy.http.request import Handler, Request
from etcdpy.http.responses import Response, message_response
from etcdpy.http.stream import Stream
from etcdpy.login.credentials import Credentials
from etcdpy.v2.auth.access_control import AccessControl

DENIED: Final = message_response(401, "Insufficient credentials")
NEEDS_OTHER_ROOT: Final = message_response(
    401, "Insufficient credentials: the v3 API has authentication, so log in as its user root, with HTTP Basic"
)


class OtherUsers(NamedTuple):
    """The users of the v3 API. `administrator` returns None for a client that is none of its administrators."""

    are_enabled: Callable[[], bool]
    administrator: Callable[[Credentials], Awaitable[str | None]]


class Gate:
    def __init__(self, cluster: ClusterService, access_control: AccessControl, others: OtherUsers) -> None:
        self._cluster = cluster
        self._own = access_control
        self._others = others
        self._was_current = False

    async def administrator(self, credentials: Credentials) -> str | None:
        """The name of the v2 user if the client may administrate the cluster, "" if it may without being one, and
        otherwise None. Raises ClusterError if this member can't catch up."""
        await self._catch_up()
        return await self.known_administrator(credentials)

    async def known_administrator(self, credentials: Credentials) -> str | None:
        """The same by this member's own state, for requests that only read this state."""
        if not self._own.state.enabled and self._others.are_enabled():
            is_allowed = await self._others.administrator(credentials) is not None
            if not self._own.state.enabled:  # that may have changed while the password was checked
                return "" if is_allowed else None
        return await self._own.administrator(credentials)

    async def refusal_of_all_data(self, credentials: Credentials) -> Response | None:
        """The keys and password hashes of both APIs need the role `root` in each API that has authentication. Raises
        ClusterError."""
        await self._catch_up()
        while True:
            enabled = self._enabled
            if await self._own.administrator(credentials) is None:
                return DENIED
            if self._others.are_enabled() and await self._others.administrator(credentials) is None:
                return NEEDS_OTHER_ROOT
            if enabled == self._enabled:
                return None

    @property
    def refusal(self) -> Response:
        """For a client that is no administrator."""
        return DENIED if self._own.state.enabled else NEEDS_OTHER_ROOT

    def users_only(self, handler: Handler) -> Handler:
        """With authentication and `--auth-guest=none`, only clients that log in may use `handler`. It must show
        nothing that is newer than this member's state was at its start."""

        async def checked(request: Request) -> Response | Stream:
            if self._own.guest_is_open:
                return await handler(request)
            if not self._was_current and not self._own.state.enabled and (failure := await self._try_to_catch_up()):
                return failure
            if self._own.state.enabled and not await self._own.user_of(request.credentials):
                return DENIED
            return await handler(request)

        return checked

    def administrators_only(self, handler: Handler) -> Handler:
        """For a `handler` that concerns only this process, and is needed without a majority, too. In etcd, everybody
        may use these."""

        async def checked(request: Request) -> Response | Stream:
            if failure := await self._try_to_catch_up():
                return failure
            return (
                self.refusal if await self.known_administrator(request.credentials) is None else await handler(request)
            )

        return checked

    @property
    def _enabled(self) -> tuple[bool, bool]:
        return self._own.state.enabled, self._others.are_enabled()

    async def _catch_up(self) -> None:
        await self._cluster.check_linearizable()
        self._was_current = True

    async def _try_to_catch_up(self) -> Response | None:
        """Without a majority, this member's own state decides. A member that has joined has no state before the log
        has given it its name."""
        try:
            await self._catch_up()
        except ClusterError as failure:
            node = self._cluster.node
            own = node.membership.get(node.status.member_id)
            if own is None or not own.name:
                return message_response(503, str(failure))
        return None
