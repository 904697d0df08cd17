"""The part of the log that is not on disk yet, compared with plain lists."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from raft.messages import ConfState, Entry, Snapshot
from raft.unstable import Unstable


@given(
    st.lists(st.tuples(st.sampled_from(["append", "replace", "hand out", "stable"]), st.integers(1, 3)), max_size=40)
)
def test_the_unstable_part_matches_a_model_with_a_list_and_a_disk(todo: list[tuple[str, int]]) -> None:
    """The model has a list for the log, and a list for the disk."""
    unstable, term = Unstable(1), 1
    log: list[Entry] = []
    disk: list[Entry] = []
    outstanding: list[Entry] = []
    for what, number in todo:
        if what == "append":
            log.append(Entry(term, len(log) + 1))
            unstable.append(log[-1])
        elif what == "replace" and number <= len(log):
            term += 1
            del log[-number:]  # `number` counts from the end
            log.append(Entry(term, len(log) + 1))
            unstable.replace_from(log[-1:])
        elif what == "hand out" and not outstanding:
            outstanding = list(unstable.hand_out()[0])
        elif what == "stable" and outstanding:
            disk[outstanding[0].index - 1 :] = outstanding
            unstable.stable_to(outstanding[-1].index, outstanding[-1].term)
            outstanding = []
        assert disk[: unstable.offset - 1] == log[: unstable.offset - 1]
        assert unstable.entries == log[unstable.offset - 1 :]
        assert unstable.handed <= len(log)


def test_a_snapshot_replaces_unsaved_entries_and_is_handed_out_once() -> None:
    unstable, snapshot = Unstable(1), Snapshot(5, 2, ConfState((1,)))
    unstable.append(Entry(1, 1))
    unstable.restore(snapshot)
    assert [unstable.term(index) for index in (1, 5, 6)] == [None, 2, None]
    for expected in (snapshot, None):
        assert unstable.has_more is (expected is not None)
        assert unstable.hand_out() == ((), expected)


def test_entries_after_a_snapshot_are_saved_even_if_the_replaced_log_was_longer() -> None:
    unstable, entry = Unstable(10), Entry(2, 6)
    unstable.restore(snapshot := Snapshot(5, 2, ConfState((1,))))
    unstable.append(entry)
    assert unstable.hand_out() == ((entry,), snapshot)
