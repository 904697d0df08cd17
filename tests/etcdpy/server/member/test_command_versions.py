from __future__ import annotations

import pytest

from cluster.members.cluster_version import Version
from etcdpy import __version__
from etcdpy.server.member.commands import KINDS, since
from etcdpy.server.v2.commands import Access, Delete, OnBehalf, Op
from etcdpy.server.v3 import commands as v3
from etcdpy.server.v3.commands import Op as Op3

SINCE = {op: kind.since for op, kind in KINDS.items()}


def test_each_command_has_a_version_that_is_released_or_the_next_one() -> None:
    assert SINCE.keys() == {*Op, *Op3}
    assert max(SINCE.values()) <= Version.parse(__version__)


def test_the_first_release_knows_these_commands_only() -> None:
    assert sorted(op for op, version in SINCE.items() if version == Version(0, 1)) == list(range(14))


def test_a_command_on_behalf_of_a_user_is_as_new_as_the_command_within_it(monkeypatch: pytest.MonkeyPatch) -> None:
    command = OnBehalf(Access("user", "/a", False, True), Delete("/a", False, False))
    assert since(command) == Version(0, 1)
    monkeypatch.setitem(KINDS, Op.DELETE, KINDS[Op.DELETE]._replace(since=Version(0, 9)))
    assert since(command) == Version(0, 9)


def test_version_0_2_knows_these_commands_only() -> None:
    assert sorted(op for op, version in SINCE.items() if version == Version(0, 2)) == list(range(20, 42))


@pytest.mark.parametrize(
    "command",
    [
        v3.OnBehalf(("ann", 1), v3.Put(b"a")),
        v3.Admitted(None, v3.OnBehalf(("ann", 1), v3.Put(b"a"))),
        v3.Txn([], [], [v3.Txn([], [v3.Put(b"a")], [])]),
    ],
)
def test_a_command_of_v3_is_as_new_as_the_commands_within_it(
    command: v3.Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(KINDS, Op3.PUT, KINDS[Op3.PUT]._replace(since=Version(0, 9)))
    assert since(command) == Version(0, 9)


def test_a_malformed_command_has_no_version() -> None:
    with pytest.raises(ValueError, match="wrong fields"):
        since(v3.Put(b"a")[1:])
