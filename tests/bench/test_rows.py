"""The rows of the result table: medians of rounds, ratios within a round, and both kinds of goals."""

from __future__ import annotations

import pytest

from bench.rows import DURING_SNAPSHOTS, Goal, Row, at_least, at_most, evaluate, table
from bench.scale import FULL, QUICK, Scale

RATE = Row("writes", "put.rate", "/s", at_least(2.0))


def rounds(*values: float) -> list[dict[str, float]]:
    return [{"put.rate": value} for value in values]


def test_the_ratio_is_the_median_of_the_ratios_in_each_round() -> None:
    result = evaluate(RATE, rounds(100, 200, 400), rounds(300, 420, 400))
    assert (result.etcd, result.etcdpy) == (200, 400)
    assert (result.lowest_ratio, result.ratio, result.highest_ratio) == (1.0, 2.1, 3.0)
    assert result.met is True


@pytest.mark.parametrize(
    ("goal", "etcd", "etcdpy", "met"),
    [
        (at_least(2.0), 100, 200, True),
        (at_least(2.0), 100, 199, False),
        (at_most(0.9), 100, 90, True),
        (at_most(0.9), 100, 91, False),
        (at_most(50, against_etcd=False), 1000, 50, True),
        (at_most(50, against_etcd=False), 1000, 51, False),
        (DURING_SNAPSHOTS, 400, 200, True),
        (DURING_SNAPSHOTS, 100, 51, False),
        (DURING_SNAPSHOTS, 0, 100, True),
        (DURING_SNAPSHOTS, 0, 101, False),
        (at_most(0, against_etcd=False), 0, 0, True),
        (at_most(0, against_etcd=False), 0, 1, False),
        (at_least(0.8, against_etcd=False), 0.2, 0.8, True),
        (at_least(0.8, against_etcd=False), 0.2, 0.79, False),
    ],
)
def test_a_value_equal_to_the_goal_reaches_it(goal: Goal, etcd: float, etcdpy: float, met: bool) -> None:
    assert evaluate(Row("work", "put.rate", "", goal), rounds(etcd), rounds(etcdpy)).met is met


def test_a_ratio_needs_both_values_of_a_round() -> None:
    result = evaluate(RATE, [{}, *rounds(100)], [*rounds(1000), *rounds(150)])
    assert result.ratio == 1.5
    assert result.met is False


def test_rows_without_a_measurement_have_no_result() -> None:
    result = evaluate(RATE, [{}], [{}])
    assert (result.etcd, result.etcdpy, result.ratio, result.met) == (None, None, None, None)


@pytest.mark.parametrize("scale", [FULL, QUICK], ids=["full", "quick"])
def test_each_scale_includes_the_measurements_for_all_rows(scale: Scale) -> None:
    assert {1, 64, 256} <= set(scale.connections)
    assert len({row.figure for row in table(scale)}) == len(table(scale))


def test_the_goals_apply_to_the_full_scale() -> None:
    assert (FULL.rounds, FULL.restart_keys, FULL.most_stored) == (3, 500_000, 1_000_000)
