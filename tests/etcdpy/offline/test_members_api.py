"""The client that lists, adds and removes members for a rebuild."""

from __future__ import annotations

import pytest

from etcdpy.offline.members_api import ApiError, MembersApi
from tests.support.canned import Reply, canned

NOWHERE = "http://127.0.0.1:1"
MEMBER = {"id": "a1", "name": "m1", "peerURLs": ["http://m1:1"], "clientURLs": []}


def test_the_first_endpoint_that_answers_counts_and_no_proxy_is_used(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("http_proxy", NOWHERE)
    monkeypatch.setenv("no_proxy", "")
    with canned(Reply({"members": [MEMBER]})) as member:
        cluster_id, members = MembersApi([NOWHERE, member.url]).members()
    assert (cluster_id, [one.id for one in members]) == (0xC1, [0xA1])


@pytest.mark.parametrize("status", [204, 404, 410])
def test_a_member_that_is_gone_counts_as_removed(status: int) -> None:
    with canned(Reply(status=status)) as member:
        MembersApi([member.url]).remove(0xA1)
    assert [one.line for one in member.received] == ["DELETE /v2/members/a1"]


def test_a_rejected_change_is_an_error_and_is_not_sent_again() -> None:
    with canned(Reply(b"unhealthy\n", 500)) as member:
        api = MembersApi([member.url] * 2)
        with pytest.raises(ApiError, match=r"remove member a1: 500 unhealthy$"):
            api.remove(0xA1)
        with pytest.raises(ApiError, match=r"add the member: 500 unhealthy$"):
            api.add(["http://m1:1"])
    assert len(member.received) == 2
