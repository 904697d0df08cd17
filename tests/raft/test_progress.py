"""The leader's knowledge of a follower, after random answers."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from raft.progress import Inflights, Progress, ProgressState


@given(
    st.lists(
        st.tuples(st.sampled_from(["send", "ack", "reject", "tick", "probe", "snapshot"]), st.integers(0, 15)),
        max_size=40,
    )
)
def test_match_never_decreases(todo: list[tuple[str, int]]) -> None:
    progress = Progress(2, 1, Inflights(3, 100))
    told, last_index = 0, 15
    for what, number in todo:
        if what == "send" and not progress.is_paused:
            last = min(last_index, progress.next - 1 + number % 3)
            progress.sent_append(last, 10 * (last - progress.next + 1), 0)
        elif what == "ack":
            told = max(told, number)
            progress.maybe_update(number)
            progress.inflights.free_to(number)
            if progress.state == ProgressState.PROBE:
                progress.become_replicate()
        elif what == "reject" and progress.maybe_decrease(number, number // 2):
            progress.become_probe()
        elif what == "tick":
            progress.inflights.tick()
        elif what == "probe":
            progress.become_probe()
        elif what == "snapshot":
            progress.become_snapshot(number)
        assert progress.match == told
        assert progress.next > progress.match
        assert len(progress.inflights.sent) <= 3
        assert progress.inflights.bytes == sum(size for _, size in progress.inflights.sent)


def test_lost_messages_free_their_bytes() -> None:
    """Otherwise, the limit would block the follower forever."""
    progress = Progress(2, 1, Inflights(3, 100))
    progress.become_replicate()
    progress.sent_append(1, 100, 0)
    assert progress.is_paused
    progress.become_probe()
    progress.become_replicate()
    assert not progress.is_paused


def test_a_late_rejection_does_not_move_a_probe() -> None:
    progress = Progress(2, 10, Inflights(3, 100))
    assert not progress.maybe_decrease(rejected=12, hint=3)
    assert progress.next == 10


def test_an_acknowledgement_frees_only_the_messages_that_it_covers() -> None:
    inflights = Inflights(3, 100)
    for last_index in (1, 2, 3):
        inflights.add(last_index, 10)
    inflights.free_to(2)
    assert inflights.bytes == 10


def test_an_acknowledgement_does_not_repeat_later_messages() -> None:
    progress = Progress(2, 1, Inflights(3, 100))
    progress.become_replicate()
    progress.sent_append(5, 10, 0)
    progress.maybe_update(2)
    assert not progress.wants_append(last_index=5, commit=0, announce=True)


def test_a_rejection_moves_a_probe_back_but_not_before_acknowledged_entries() -> None:
    progress = Progress(2, 10, Inflights(3, 100))
    progress.maybe_update(4)
    for rejected, hint, next_index in ((9, 20, 9), (8, 1, 5)):
        assert progress.maybe_decrease(rejected, hint)
        assert progress.next == next_index


def test_the_rejection_of_an_acknowledged_position_is_ignored() -> None:
    progress = Progress(2, 1, Inflights(3, 100))
    progress.maybe_update(4)
    progress.become_replicate()
    assert [progress.maybe_decrease(rejected, hint=0) for rejected in (4, 5)] == [False, True]


def test_a_member_gets_entries_immediately_after_its_snapshot_although_an_earlier_probe_has_no_answer() -> None:
    progress = Progress(2, 3, Inflights(3, 100))
    progress.sent_append(3, 10, 0)
    progress.become_snapshot(7)
    progress.become_probe()
    assert (progress.wants_append(last_index=9, commit=0, announce=False), progress.next) == (True, 8)


def test_a_member_is_not_told_again_and_again_about_a_proposal_that_is_not_committed() -> None:
    progress = Progress(2, 6, Inflights(3, 100))
    progress.become_replicate()
    progress.proposed = 5
    progress.sent_append(5, 10, commit=4)
    assert [progress.wants_append(5, commit, announce=False) for commit in (4, 5)] == [False, True]
