"""The estimates of a revert and of a snapshot follow what the v2 store really needs."""

import pytest

from etcdpy.recovery.revert.plan import Change, Entry
from etcdpy.recovery.revert.space import added_by_v2
from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.v2.store.store import NODE_BYTES, Store

TEXTS = ["abc", "äöü", "日本語", "mostly ASCII 😀", "invalid \udcff"]
NOW_NS = 10**18


@pytest.mark.parametrize("text", TEXTS)
@pytest.mark.parametrize("ttl", [None, 60])
def test_a_revert_counts_as_the_store_does(text, ttl):
    store = Store()
    store.set(f"/{text}/a", text, False, ttl, False, NOW_NS)
    changes = [Change(f"/{text}", None, Entry(None)), Change(f"/{text}/a", None, Entry(text, ttl))]
    assert added_by_v2(changes) == store.bytes


@pytest.mark.parametrize("text", TEXTS)
@pytest.mark.parametrize("events", [1, 20])
def test_the_estimate_of_a_dump_is_a_little_too_high(text, events):
    state, loaded = (StateMachine(Store(history_capacity=events)) for _ in range(2))
    store = state.v2.store
    for number in range(40):
        store.set(f"/a/{number}", text, False, number % 2 or None, False, NOW_NS)
        store.set(f"/a/{number}", text * 10, False, number % 3 or None, False, NOW_NS)
        store.update(f"/a/{number}", text * 1000, number % 5 or None, False, NOW_NS)
    assert 0 < state.dump_bytes() - sum(map(len, state.dump())) < 40 * NODE_BYTES
    loaded.load(state.dump())
    assert loaded.dump_bytes() == state.dump_bytes()
    store.delete("/a", True, True, NOW_NS)
    assert state.dump_bytes() == store.history.value_bytes()
