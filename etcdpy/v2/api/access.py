"""Protects pages that show the cluster's state, but no keys."""

from __future__ import annotations

from etcdpy.http.request import Handler, Request
from etcdpy.http.responses import Response, message_response
from etcdpy.http.stream import Stream
from etcdpy.v2.auth.access_control import AccessControl


def users_only(access_control: AccessControl, handler: Handler) -> Handler:
    """With authentication and `--auth-guest=none`, only clients that log in may use `handler`."""

    async def checked(request: Request) -> Response | Stream:
        if (
            access_control.state.enabled
            and not access_control.guest_is_open
            and not await access_control.user_of(request.credentials)
        ):
            return message_response(401, "Insufficient credentials")
        return await handler(request)

    return checked
