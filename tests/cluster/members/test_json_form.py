"""Members as JSON: both formats contain the same, and any other response is an error."""

from __future__ import annotations

import json
from typing import Any

import pytest

from cluster.members.json_form import for_clients, for_peers, read_members
from cluster.members.membership import Member

STARTED = Member(0x2E1259D415F2A040, "a", ("http://a:1", "http://a:2"), ("http://a:3",))
NOT_STARTED = Member(7, "", ("http://b:1",))
LEARNER = STARTED._replace(is_learner=True)


@pytest.mark.parametrize("member", [STARTED, NOT_STARTED, LEARNER])
def test_members_can_read_the_json_for_members(member: Member) -> None:
    assert read_members(json.loads(json.dumps([for_peers(member)]))) == [member]


@pytest.mark.parametrize("member", [STARTED, NOT_STARTED])
def test_clients_can_read_the_json_for_clients(member: Member) -> None:
    assert read_members(json.loads(json.dumps([for_clients(member)]))) == [member]


@pytest.mark.parametrize("answer", [None, 1, "x", {"message": "no"}, [1], [{"id": 1}], [{"id": "x", "peerURLs": []}]])
def test_an_invalid_answer_raises_an_error(answer: Any) -> None:
    with pytest.raises(ValueError, match="no list of members"):
        read_members(answer)


def test_the_json_for_members_has_no_empty_fields() -> None:
    assert for_peers(NOT_STARTED) == {"id": 7, "peerURLs": ("http://b:1",)}
