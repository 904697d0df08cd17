"""Decides what a request of the web UI may see, in both APIs.

The member first catches up with the cluster. A result is released only if no user or role has changed while it was
computed. So the state that decides is never older than the data.

The two APIs have separate users, and the web UI has one login. The parameter `login=v2,v3` names the APIs that know it,
so that the other one doesn't count a wrong password with every request.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Generator, Mapping
from functools import partial
from typing import Final, NamedTuple, TypeAlias

from cluster.errors import ClusterError
from etcdpy.base.golang.form import FormError, parse_query
from etcdpy.base.protocol.freshness import DISPLAY, OPTIONAL, RECOVERY, Freshness
from etcdpy.server.http.request import Handler, Request
from etcdpy.server.http.responses import JSON_TYPE, Response, message_response
from etcdpy.server.login.credentials import Client, Credentials, parse_basic
from etcdpy.server.login.policy import Api, Policy, Scope
from etcdpy.server.process.scheduler import SMALL
from etcdpy.server.process.work import Work
from etcdpy.server.v2.auth.access_control import AccessControl
from etcdpy.server.v2.auth.check import may_administrate
from etcdpy.server.v3.auth.model import AuthState

NOT_CAUGHT_UP: Final = "this member has not caught up with the cluster yet"
ATTEMPTS: Final = 3

IsRight: TypeAlias = Callable[[str, bytes, str, Client | None], Awaitable[bool]]
"""Verifies the name and password of a v3 user, who has this address."""


class Refusal(Exception):
    def __init__(self, status: int = 401, message: str = "Insufficient credentials") -> None:
        super().__init__(message)
        self.status = status


class Viewer(NamedTuple):
    """The user's name in each API: "" for a guest, and while that API has no authentication. `is_current` is false
    if the member had to catch up for this request, and could not."""

    v2: str
    v3: str
    is_current: bool
    work: Work

    async def in_steps(self, steps: Generator[None, None, object], size: int = 0) -> object:
        """`size` is the memory that they need."""
        with self.work.part() as work:
            await work.room_for_response(size)
            return await work.finish(steps, SMALL)


View: TypeAlias = Callable[[Viewer, Mapping[str, str]], Awaitable[object]]
"""Gets the parameters of the query, and returns JSON. Raises Refusal."""

Identify: TypeAlias = Callable[[Request, list[str], bool], Awaitable[Viewer]]


def in_one_step(view: Callable[[Viewer, Mapping[str, str]], object]) -> View:
    return lambda viewer, query: viewer.work.in_turn(partial(view, viewer, query))


class Access:
    def __init__(self, policy: Policy, v2: AccessControl, v3: AuthState, is_right_in_v3: IsRight) -> None:
        self._policy = policy
        self._v2 = v2
        self._v3 = v3
        self._is_right_in_v3 = is_right_in_v3
        self._v2_changes = 0
        v2.state.on_change.append(self._count_v2_change)

    def for_data(self, view: View) -> Handler:
        """Without a majority, the member shows its own state."""
        return self._after_catching_up(DISPLAY, view, self._identify)

    def for_root(self, view: View, *scopes: Scope) -> Handler:
        """For the administrators of any of these scopes. The viewer has no names."""

        async def identify(request: Request, apis: list[str], is_current: bool) -> Viewer:
            guards = {api for scope in scopes for api in self._policy.guards(scope)}
            for api, name in ((Api.V3, "v3"), (Api.V2, "v2")):
                if api in guards and name in apis and await self._policy.root_of(api, request.credentials):
                    guards.clear()
            if guards:
                raise Refusal
            return Viewer("", "", is_current, request.work)

        return self._after_catching_up(RECOVERY, view, identify)

    def _after_catching_up(self, freshness: Freshness, view: View, identify: Identify) -> Handler:
        async def handle(request: Request) -> Response:
            try:
                is_current = await self._policy.catch_up(freshness, request.work.share)
            except ClusterError:
                return message_response(503, NOT_CAUGHT_UP)
            return await self._respond(view, identify, request, is_current)

        return handle

    def is_root(self, viewer: Viewer) -> bool:
        """Of any API that has authentication. True if none has."""
        if self._v2.state.enabled and may_administrate(self._v2.state, viewer.v2):
            return True
        return self._v3.is_administrator(viewer.v3) if self._v3.enabled else not self._v2.state.enabled

    def for_members(self, view: View) -> Handler:
        """Operators need this view most when there is no majority. Only `--auth-guest=none` restricts it."""

        async def users_only(viewer: Viewer, query: Mapping[str, str]) -> object:
            if self._v2.state.enabled or self._v3.enabled:
                if not (viewer.v2 or viewer.v3):
                    raise Refusal
            elif not self._policy.has_caught_up:  # it may have missed that authentication was enabled
                raise Refusal(503, NOT_CAUGHT_UP)
            return await view(viewer, query)

        async def handle(request: Request) -> Response:
            if self._v2.guest_is_open:
                return await self._respond(view, self._identify, request, True)
            is_current = await self._policy.catch_up(OPTIONAL, request.work.share)
            return await self._respond(users_only, self._identify, request, is_current)

        return handle

    async def _respond(self, view: View, identify: Identify, request: Request, is_current: bool) -> Response:
        try:
            query = parse_query(request.query)
            for _ in range(ATTEMPTS):
                version = self._version
                viewer = await identify(request, query.get("login", "v2,v3").split(","), is_current)
                body = await request.work.in_turn(partial(json.dumps, await view(viewer, query)))
                if version == self._version:
                    return Response(200, f"Cache-Control: no-store\r\n{JSON_TYPE}", body.encode())
        except FormError as error:
            return message_response(400, str(error))
        except Refusal as refusal:
            return message_response(refusal.status, str(refusal))
        return message_response(503, "users or roles keep changing: try again")

    async def _identify(self, request: Request, apis: list[str], is_current: bool) -> Viewer:
        """Raises Refusal for a login that no API accepts. As in the gateway, a certificate names no v3 user."""
        credentials = request.credentials
        v2: str | None = ""
        v3: str | None = ""
        if self._v2.state.enabled and "v2" in apis:
            v2 = await self._v2.user_of(credentials)
        if self._v3.enabled and "v3" in apis and credentials.authorization:
            login = parse_basic(credentials.authorization)
            v3 = (
                login.user
                if login and await self._is_right_in_v3(*login, credentials.address, credentials.client)
                else None
            )
        if None in (v2, v3) and not (v2 or v3):
            raise Refusal
        if self._v2.state.enabled and not v2:  # a guest may have more keys than the certificate's user
            v2 = await self._v2.user_of(Credentials(common_name=credentials.common_name))
        return Viewer(v2 or "", v3 or "", is_current, request.work)

    @property
    def _version(self) -> object:
        return self._v2_changes, self._v3.enabled, self._v3.revision

    def _count_v2_change(self) -> None:
        self._v2_changes += 1
