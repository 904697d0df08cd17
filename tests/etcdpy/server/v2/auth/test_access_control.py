"""Permissions that last, such as those of watches."""

from __future__ import annotations

from unittest.mock import Mock

from etcdpy.server.v2.auth.access_control import make_access_control
from etcdpy.server.v2.auth.model import AuthState, Role
from etcdpy.server.v2.commands import Access


def test_a_permission_ends_with_its_role_and_is_reported_once() -> None:
    state = AuthState(lambda: None)
    state.put_user("root", "hash", None, None, None, True)
    state.enable(guest_is_open=True)
    access_control, access = make_access_control(state, Mock(), lambda: 0.0), Access("", "/a", False, False)
    access_control.watch_over(access, revoked := Mock())
    assert access_control.allows(access)
    state.delete_role("guest")
    revoked.assert_called_once()
    state.put_role(Role("other"))
    revoked.assert_called_once()
