"""tests/faults/test_histories.py rolls a real member back."""

import pytest

from cluster.members.term_starts import KEPT, TermStarts


@pytest.mark.parametrize(
    ("entry", "is_ruled_out"),
    [
        pytest.param((9, 2, 100), False, id="before all that is known"),
        pytest.param((10, 3, 100), False, id="the empty entry has the time of the previous one"),
        pytest.param((19, 3, 500), False, id="the last of its term"),
        pytest.param((10, 2, 100), True, id="the old term went on"),
        pytest.param((15, 3, 499), True, id="the same term at an earlier time"),
        pytest.param((15, 4, 600), True, id="a term that this log lacks"),
    ],
)
def test_an_entry_must_fit_the_term_at_its_index(entry, is_ruled_out):
    starts = TermStarts()
    starts.add_term(10, 3)
    starts.add_time(11, 3, 500)
    starts.add_time(12, 3, 900)  # as after a restart, and other members don't have it
    starts.add_term(20, 5)
    assert TermStarts(starts.pack()).rules_out(*entry) == is_ruled_out


def test_old_terms_are_forgotten():
    starts = TermStarts()
    for term in range(1000):
        starts.add_term(term, term)
    assert starts.pack().count("+") == KEPT
