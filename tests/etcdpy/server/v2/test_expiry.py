"""The leader proposes each expiry once, and again if the first proposal gets lost."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, cast

from cluster.node import ClusterNode
from etcdpy.server.v2.commands import Sync
from etcdpy.server.v2.expiry import REPEAT_TICKS, Expiry
from etcdpy.server.v2.store.store import Store

SECOND_NS = 1_000_000_000
NOW_NS = 2_000_000_000 * SECOND_NS


class Node:
    def __init__(self) -> None:
        self.is_leader = True
        self.time_ns = NOW_NS
        self.proposed: list[tuple[Any, Callable[[Any], None]]] = []

    def now_ns(self) -> int:
        return self.time_ns

    def propose(self, command: Any, done: Callable[[Any], None], client: Any = None) -> None:
        self.proposed.append((command, done))


def due() -> tuple[Node, Store, Expiry]:
    node, store = Node(), Store()
    store.set("/a", "x", False, SECOND_NS, False, NOW_NS)
    return node, store, Expiry(cast(ClusterNode, node), store)


def test_only_the_leader_proposes_and_only_after_a_deadline() -> None:
    node, _, expiry = due()
    node.time_ns += SECOND_NS - 1
    expiry.check()
    node.time_ns += 1
    node.is_leader = False
    expiry.check()
    assert node.proposed == []


def test_expired_keys_are_proposed_once_until_the_command_is_applied() -> None:
    node, store, expiry = due()
    node.time_ns += SECOND_NS
    expiry.check()
    expiry.check()
    assert [command for command, _ in node.proposed] == [Sync()]
    store.set("/b", "x", False, SECOND_NS, False, NOW_NS)
    node.proposed[0][1](None)
    expiry.check()
    assert len(node.proposed) == 2


def test_a_proposal_without_a_result_is_repeated() -> None:
    node, _, expiry = due()
    node.time_ns += SECOND_NS
    for _ in range(REPEAT_TICKS + 1):
        expiry.check()
    assert len(node.proposed) == 2


def test_the_ttls_of_a_restored_backup_continue_without_a_write() -> None:
    node, store, expiry = due()
    store.stop_ttls(NOW_NS)
    expiry.check()
    assert [command for command, _ in node.proposed] == [Sync()]
