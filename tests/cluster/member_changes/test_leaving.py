"""A removed member stops only when another leader knows that its removal is committed."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, cast

from cluster.member_changes.leaving import Leaving
from cluster.members.membership import Member, Membership


@dataclass
class Told:
    id: int = 1
    received_commit: int = 0


@dataclass
class Applied:
    applied_index: int = 7


def leaving(*removed: int) -> tuple[Leaving, Told, Applied]:
    told, applied = Told(), Applied()
    membership = Membership(1, [Member(2, "", ())], removed)
    return Leaving(cast(Any, told), membership, cast(Any, applied)), told, applied


def test_a_member_that_was_not_removed_continues() -> None:
    check, told, _ = leaving(3)
    told.received_commit = 9
    assert not check.check()


def test_a_leader_that_removed_itself_continues_until_another_leader_knows() -> None:
    check, told, applied = leaving(1)
    assert not check.check()
    told.received_commit, applied.applied_index = 6, 9
    assert not check.check()
    told.received_commit = 7
    assert check.check()
