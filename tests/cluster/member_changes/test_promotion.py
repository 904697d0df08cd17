from __future__ import annotations

from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from cluster.errors import RequestTimeout
from cluster.member_changes.promotion import CAUGHT_UP_ENTRIES, Promotion
from cluster.members.membership import Member, Membership
from raft.messages import ConfState, Role

LEARNER = Member(2, "new", ("http://new:2380",), (), True)


def promoted(match: int, last_index: int, *, recent_active: bool = True, role: Role = Role.LEADER) -> list[Any]:
    """The learners that a check promotes if the learner has acknowledged the log up to `match`."""
    asked: list[Any] = []
    progress = SimpleNamespace(match=match, recent_active=recent_active)
    raw = SimpleNamespace(
        role=role,
        conf_state=ConfState((1,), (2,)),
        status=lambda: SimpleNamespace(progress={2: progress}, last_index=last_index),
    )
    node = SimpleNamespace(
        membership=SimpleNamespace(get={2: LEARNER}.get),
        change_membership=lambda change_type, member, done: asked.append(member),
    )
    Promotion(node, raw).check()  # type: ignore[arg-type]
    return asked


def test_a_learner_that_has_caught_up_is_promoted() -> None:
    assert promoted(match=1_000, last_index=1_000 + CAUGHT_UP_ENTRIES) == [LEARNER]


def test_a_learner_that_never_answered_is_not_promoted() -> None:
    """A new learner counts as active at first. Promoting it would stop a cluster of one member."""
    assert promoted(match=0, last_index=5) == []


@pytest.mark.parametrize(
    "case",
    [
        {"match": 1_000, "last_index": 1_001 + CAUGHT_UP_ENTRIES},
        {"match": 1_000, "last_index": 1_000, "recent_active": False},
        {"match": 1_000, "last_index": 1_000, "role": Role.FOLLOWER},
    ],
)
def test_slow_and_silent_learners_are_not_promoted_and_followers_promote_none(case: dict[str, Any]) -> None:
    assert promoted(**case) == []


@pytest.mark.parametrize("result", [None, RequestTimeout()])
def test_one_promotion_runs_at_a_time_and_a_learner_that_stays_does_not_block_it(result: Any) -> None:
    status = Mock(last_index=5, progress=dict.fromkeys((2, 3), Mock(match=5, recent_active=True)))
    node = Mock(membership=Membership(7, [LEARNER._replace(stays_learner=True), LEARNER._replace(id=3)]))
    promotion = Promotion(node, Mock(role=Role.LEADER, conf_state=ConfState((1,), (2, 3)), status=lambda: status))
    for count in (1, 2):
        promotion.check()
        promotion.check()
        _, member, done = node.change_membership.call_args.args
        assert (member.id, node.change_membership.call_count) == (3, count)
        done(result)


def test_of_two_learners_that_have_caught_up_only_one_is_promoted_at_first() -> None:
    status = Mock(last_index=5, progress=dict.fromkeys((2, 3), Mock(match=5, recent_active=True)))
    node = Mock(membership=Membership(7, [LEARNER, LEARNER._replace(id=3)]))
    Promotion(node, Mock(role=Role.LEADER, conf_state=ConfState((1,), (2, 3)), status=lambda: status)).check()
    assert node.change_membership.call_count == 1
