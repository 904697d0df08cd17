"""Decides who may use the endpoints that have no keys: members, users, statistics, snapshots.

It applies `etcdpy/server/login/policy.py`, and turns its decisions into responses.
"""

from __future__ import annotations

from typing import Final

from cluster.errors import ClusterError
from etcdpy.base.protocol.freshness import LINEARIZABLE, RECOVERY, STATISTICS, Freshness
from etcdpy.base.protocol.startup import NOT_READY_HEADER, OWN_AGENT
from etcdpy.server.http.request import Handler, Request
from etcdpy.server.http.responses import Headers, Response, message_response
from etcdpy.server.http.stream import Stream
from etcdpy.server.login.credentials import Credentials
from etcdpy.server.login.policy import ALL_DATA, V2_ADMINISTRATION, Api, NotRoot, Policy
from etcdpy.server.process.startup_refusals import report_startup_refusal
from etcdpy.server.v2.auth.access_control import AccessControl

DENIED: Final = message_response(401, "Insufficient credentials")
NEEDS_OTHER_ROOT: Final = message_response(
    401, "Insufficient credentials: the v3 API has authentication, so log in as its user root, with HTTP Basic"
)


class Gate:
    def __init__(self, policy: Policy, access_control: AccessControl) -> None:
        self._policy = policy
        self._own = access_control

    def startup_refusal(self, request: Request, headers: Headers) -> Response | None:
        """Refuse a change while the member has not caught up, so that the client can send it to another member.
        Only our own client is known to retry, so the others may wait for a normal startup."""
        policy, client = self._policy, request.work.share
        if policy.has_caught_up or request.method == "GET":
            return None
        if policy.grace_seconds() and not client.agent.startswith(OWN_AGENT):
            return None
        reason = policy.unready_reason()
        report_startup_refusal(client, reason, policy.grace_seconds())
        return message_response(500, reason, f"{headers}{NOT_READY_HEADER}: true\r\n")

    async def administrator(self, credentials: Credentials) -> str | None:
        """The name of the v2 user if the client may administrate the cluster, "" if it may without being one, and
        otherwise None. Raises ClusterError if this member can't catch up."""
        await self._policy.catch_up(LINEARIZABLE, credentials.client)
        return await self.known_administrator(credentials)

    async def known_administrator(self, credentials: Credentials) -> str | None:
        """The same by this member's own state, for requests that only read this state."""
        try:
            if self._policy.is_joining:
                await self._policy.catch_up(RECOVERY, credentials.client)
            return await self._policy.administrator(V2_ADMINISTRATION, credentials)
        except (NotRoot, ClusterError):
            return None

    async def refusal_of_all_data(self, credentials: Credentials) -> Response | None:
        """By this member's own state."""
        try:
            await self._policy.administrator(ALL_DATA, credentials)
        except NotRoot as refusal:
            return DENIED if refusal.api is Api.V2 else NEEDS_OTHER_ROOT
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
            if not self._own.state.enabled and (failure := await self._catch_up(STATISTICS, request)):
                return failure
            if self._own.state.enabled and not await self._own.user_of(request.credentials):
                return DENIED
            return await handler(request)

        return checked

    def administrators_only(self, handler: Handler) -> Handler:
        """For a `handler` that concerns only this process, and is needed without a majority, too. In etcd, everybody
        may use these."""

        async def checked(request: Request) -> Response | Stream:
            if failure := await self._catch_up(RECOVERY, request):
                return failure
            return (
                self.refusal if await self.known_administrator(request.credentials) is None else await handler(request)
            )

        return checked

    async def _catch_up(self, freshness: Freshness, request: Request) -> Response | None:
        try:
            await self._policy.catch_up(freshness, request.work.share)
        except ClusterError as failure:
            return message_response(503, failure.text)
        return None
