from __future__ import annotations

from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from cluster.errors import RequestTimeout
from cluster.member_changes.upgrade import Upgrade
from cluster.members.cluster_version import ClusterVersion, Version


def raised(*others: str | None, leads: bool = True, own: str = "0.3.1", current: str = "0.1.0") -> list[Version]:
    """The versions that two checks propose, the second one before the first proposal is applied."""
    proposed: list[Any] = []
    version = ClusterVersion(own)
    version.change(current)
    node = SimpleNamespace(
        is_leader=leads,
        status=SimpleNamespace(lead=1),
        membership={},
        member_versions=lambda: dict(enumerate([own, *others])),
        raise_version=lambda version, done: proposed.append(version),
    )
    upgrade = Upgrade(node, version)  # type: ignore[arg-type]
    upgrade.check()
    upgrade.check()
    return proposed


def test_the_cluster_gets_the_version_of_its_oldest_member() -> None:
    assert raised("0.3.0", "0.2.4") == [Version(0, 2)]
    assert raised("0.4.0", "0.3.0") == [Version(0, 3)]
    assert raised() == [Version(0, 3)]


@pytest.mark.parametrize("other", ["0.1.0", None, "", "unknown"])
def test_one_old_or_unknown_member_keeps_the_version_down(other: str | None) -> None:
    assert raised("0.3.0", other) == []


def test_only_the_leader_raises_it_and_only_to_a_newer_one() -> None:
    assert raised("0.3.0", leads=False) == []
    assert raised("0.3.0", current="0.3.0") == []
    assert raised("0.2.0", current="0.2.0") == []


def test_a_failed_proposal_is_repeated() -> None:
    node = Mock(is_leader=True, member_versions=lambda: {1: "0.2.0"})
    node.raise_version.side_effect = lambda version, done: done(RequestTimeout())
    upgrade = Upgrade(node, ClusterVersion("0.2.0"))
    upgrade.check()
    upgrade.check()
    assert node.raise_version.call_count == 2
