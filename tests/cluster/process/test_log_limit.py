"""The one rate limit for log lines."""

from unittest.mock import Mock

import pytest

from cluster.process.log_limit import LogLimit


@pytest.mark.parametrize(("subjects", "passing"), [("aabc", [0, 2]), ([None] * 4, [0, 1])])
def test_each_period_lets_some_lines_pass_and_each_subject_once(subjects, passing):
    limit = LogLimit(10, lines=2, clock=(clock := Mock()))
    for clock.return_value, expected in ((5, passing), (14.9, []), (15, passing)):
        assert [number for number, subject in enumerate(subjects) if limit.passes(subject)] == expected
    assert (limit.take_skipped(), limit.take_skipped()) == ({"more_since_last_line": 8}, {})
