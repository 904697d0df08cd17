"""Seeded random pasts and presents. A model of the store applies each plan, and checks its guards."""

from random import Random

import pytest

from etcdpy.client.v3 import Item
from etcdpy.mirror.tree import parents
from etcdpy.recovery.revert.plan import Entry, needed_leases, plan_v2, plan_v3

NOW = 100
SEEDS = range(400)


def applied(plan, present):
    store = dict(present)
    for key, guard, wanted in plan.changes:
        assert store.pop(key, None) == guard
        if wanted is not None:
            store[key] = wanted
    return store


def random_items(dice):
    keys = dice.sample("abcdefgh", dice.randrange(9))
    return {key: Item(key, dice.choice((b"", b"x")), 1, dice.randrange(2, 99), 1, dice.randrange(3)) for key in keys}


@pytest.mark.parametrize("keep_new", [False, True])
def test_v3_gets_the_past_without_ended_leases_and_writes_only_differences(keep_new):
    def contents(items):
        return {key: (item.value, item.lease) for key, item in items.items()}

    for seed in SEEDS:
        dice = Random(seed)
        past, present = random_items(dice), random_items(dice)
        live = {1} & needed_leases(past, present)
        plan = plan_v3(past, present, live, keep_new=keep_new)
        taken = {key for key, item in present.items() if item.lease == 2}
        ended = {key for key, item in past.items() if item.lease == 2 or (item.lease and key in taken)}
        staying = {key: item for key, item in present.items() if key in ended or (keep_new and key not in past)}
        expected = {key: item for key, item in past.items() if key not in ended} | staying
        after = applied(plan, present)
        assert contents(after) == contents(expected), seed
        differing = {key for key in past | present if contents(expected).get(key) != contents(present).get(key)}
        assert [change.key for change in plan.changes] == sorted(differing), seed
        assert plan.left_out.keys() <= ended, seed
        assert len(plan.changes) + len(plan.left_out) + plan.equal + plan.kept == len(past | present), seed
        assert not plan_v3(past, after, {1}, keep_new=keep_new).changes, seed


def random_tree(dice, expiries, directory=""):
    """`a-` sorts between `a` and the keys in it."""
    tree = {}
    for name in dice.sample(("a", "a-", "_b"), dice.randrange(4)):
        key, value = f"{directory}/{name}", dice.choice((None, None, "", "x"))
        tree[key] = Entry(value, dice.choice(expiries), dice.randrange(2), dice.randrange(99))
        if value is None and key.count("/") < 3:
            tree |= random_tree(dice, expiries, key)
    return tree


def shape(entry):
    return entry and (entry.value, entry.expires is None)


@pytest.mark.parametrize("keep_new", [False, True])
def test_v2_gets_a_valid_tree_in_which_nothing_has_outlived_its_ttl(keep_new):
    for seed in SEEDS:
        dice = Random(seed)
        past, present = random_tree(dice, (None, None, NOW - 1, NOW + 1)), random_tree(dice, (None, None, NOW + 9))
        plan = plan_v2(past, present, NOW, keep_new=keep_new)
        after = applied(plan, present)
        assert all(after[parent].is_directory for key in after for parent in parents(key)), seed
        for key in past | present:
            line = [one for one in (key, *parents(key)) if one in past]
            ended = [one for one in line if past[one].has_expired(NOW)]
            if any(one not in present for one in ended):
                assert key not in after, seed
            elif key in plan.left_out or (keep_new and key not in past):
                assert after.get(key) == present.get(key), seed
                assert ended or keep_new, seed
            elif not ended:
                assert shape(after.get(key)) == shape(past.get(key)), seed
        assert not any(wanted and wanted.has_expired(NOW) for *_, wanted in plan.changes), seed
        assert all(shape(guard) != shape(wanted) for _, guard, wanted in plan.changes), seed
        assert not plan_v2(past, after, NOW, keep_new=keep_new).changes, seed


@pytest.mark.parametrize(("created_index", "created"), [(5, ["/d/a"]), (9, [])])
def test_keys_return_to_a_directory_that_was_refreshed_but_not_to_a_new_one(created_index, created):
    past = {"/d": Entry(None, NOW - 1, 5), "/d/a": Entry("1")}
    plan = plan_v2(past, {"/d": Entry(None, NOW + 9, created_index)}, NOW, keep_new=False)
    assert [change.key for change in plan.changes] == created


def test_a_value_that_json_cannot_show_is_equal():
    assert plan_v2({"/a": Entry("\udcff")}, {"/a": Entry("\ufffd")}, NOW, keep_new=False).equal == 1
