"""The routes of the page. It reads and changes keys, users and roles with the public API, like any client. These routes
add the data that the API lacks."""

from __future__ import annotations

import json
from collections.abc import Callable

from etcdpy.golang.form import FormError, parse_query
from etcdpy.http.app import Route
from etcdpy.http.request import Request
from etcdpy.http.responses import JSON_TYPE, Response, message_response
from etcdpy.v2.api.access import users_only
from etcdpy.v2.auth.access_control import AccessControl
from etcdpy.v2.auth.check import may_administrate, permissions_of
from etcdpy.v2.commands import Access
from etcdpy.v2.store.store import Store
from etcdpy.web import figures
from etcdpy.web.figures import Figures
from etcdpy.web.files import serve_file
from etcdpy.web.overview import Overview
from etcdpy.web.search import search
from etcdpy.web.services import instances

_DENIED = message_response(401, "Insufficient credentials")


class Page:
    """`routes` are for the client port, `peer_routes` for the other members."""

    def __init__(self, store: Store, access_control: AccessControl, overview: Overview, own: Figures) -> None:
        self._store = store
        self._access_control = access_control
        self._overview = overview
        self.routes = {
            "/ui": Route(("GET", "HEAD"), serve_file),
            "/ui/": Route(("GET", "HEAD"), serve_file),
            "/ui/members": Route(("GET",), users_only(access_control, self._members)),
            "/ui/search": Route(("GET",), self._search),
            "/ui/services": Route(("GET",), self._services),
        }
        self.peer_routes = {figures.PATH: Route(("GET",), own.serve)}

    async def _members(self, request: Request) -> Response:
        """The members, and what the user may do."""
        user = await self._user(request)
        if user is None:
            return _DENIED
        members = await self._overview.members()
        state = self._access_control.state
        permissions = permissions_of(state, user)
        login = {
            "is_enabled": state.enabled,
            "user": user,
            "is_administrator": may_administrate(state, user),
            "read": permissions.read,
            "write": permissions.write,
        }
        return _json({"members": members, "login": login})

    async def _search(self, request: Request) -> Response:
        """`/ui/search?below=/services&text=web`"""
        try:
            asked = parse_query(request.query)
        except FormError as error:
            return message_response(400, str(error))
        may_read = await self._may_read(request)
        if may_read is None:
            return _DENIED
        return _json(await search(self._store, asked.get("below", "/"), asked.get("text", ""), may_read))

    async def _services(self, request: Request) -> Response:
        may_read = await self._may_read(request)
        return _DENIED if may_read is None else _json(await instances(self._store, may_read))

    async def _may_read(self, request: Request) -> Callable[[str], bool] | None:
        """Tells whether the user may read a key. None for wrong credentials."""
        user = await self._user(request)
        if user is None:
            return None
        return lambda key: self._access_control.allows(Access(user, key, recursive=False, write=False))

    async def _user(self, request: Request) -> str | None:
        """ "" for a guest, None for wrong credentials."""
        return await self._access_control.user_of(request.credentials) if self._access_control.state.enabled else ""


def _json(value: object) -> Response:
    return Response(200, f"Cache-Control: no-store\r\n{JSON_TYPE}", json.dumps(value).encode())
