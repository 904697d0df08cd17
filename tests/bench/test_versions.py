"""A row of one version is worse than that of another only beyond the spread of the rounds."""

import pytest

from bench.result import ETCDPY, Result
from bench.scale import QUICK
from bench.versions import BASELINE, comparison


@pytest.mark.parametrize(
    ("figure", "old", "new", "end"),
    [
        ("get.rate", [10, 12], [8, 9], "0.77 | **worse** |"),
        ("get.rate", [10, 12], [8, 11], "0.86 | no |"),
        ("put.1.p50.ms", [10, 12], [8, 9], "0.77 | better |"),
        ("get.rate", [10], [5], "0.50 | one round |"),
        ("stall.elections.count", [0, 0], [1, 1], "- | **worse** |"),
    ],
)
def test_a_row(figure, old, new, end):
    rounds = {name: [{figure: value} for value in values] for name, values in ((BASELINE, old), (ETCDPY, new))}
    [_, _, line] = comparison(Result("", QUICK, None, {BASELINE: "1", ETCDPY: "2"}, {}, rounds, [])).splitlines()
    assert line.endswith(end)
