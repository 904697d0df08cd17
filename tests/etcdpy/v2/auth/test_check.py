"""The memory for decisions."""

from __future__ import annotations

from etcdpy.v2.auth.check import MAX_REMEMBERED, may_access
from etcdpy.v2.auth.model import AuthState
from etcdpy.v2.commands import Access


def test_requests_for_many_keys_do_not_fill_the_memory() -> None:
    state = AuthState(lambda: None)
    state.put_user("root", "hash", None, None, None, True)
    state.enable(guest_is_open=False)
    assert not any(may_access(state, Access("", f"/{number}", False, False)) for number in range(MAX_REMEMBERED + 1))
    assert len(state.decisions) <= MAX_REMEMBERED
