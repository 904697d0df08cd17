"""When a leader with a slow disk hands over, how far a member runs ahead, and what counts as slow."""

import pytest

from cluster.disk.disk_status import DiskStatus, Reason
from cluster.disk.slow_disk_plan import MAX_BACKLOG_BYTES, LeaderFacts, Voter, backlog_limit, quorum_latency, successor
from cluster.storage.sync_latency import SyncLatency

STUCK = LeaderFacts(10, 12, save_age=1, commit_stall=1, is_backlog_full=False, others=[Voter(2, 11), Voter(3, 12)])
DOWN = Voter(3, 10, is_silent=True)

CASES = {
    "the others could commit": ({}, 3),
    "commits continue": ({"save_age": 100, "commit_stall": 0}, None),
    "the own disk is not the cause": ({"save_age": 0.5}, None),
    "the backlog is full": ({"save_age": 0.3, "commit_stall": 0, "is_backlog_full": True}, 3),
    "a full backlog is saved quickly": ({"save_age": 0.1, "is_backlog_full": True}, None),
    "all disks hang": ({"save_age": 100, "commit_stall": 100, "others": [Voter(2, 10), Voter(3, 10)]}, None),
    "two disks hang": ({"save_age": 100, "commit_stall": 100, "others": [Voter(2, 12), Voter(3, 10)]}, None),
    "a voter reports a stall": ({"others": [Voter(2, 12), Voter(3, 12, can_write=False)]}, None),
    "a voter has restarted": ({"others": [Voter(2, 12), DOWN._replace(is_calling=True)]}, 2),
    "a voter is down": ({"others": [Voter(2, 12), DOWN]}, None),
    "a voter may only be cut off from the leader": ({"commit_stall": 5, "others": [Voter(2, 12), DOWN]}, 2),
    "a voter needs a snapshot from the hanging disk": (
        {"commit_stall": 5, "others": [Voter(2, 12), Voter(3, 1, needs_snapshot=True)]},
        2,
    ),
    "a healthy leader owes its quorum to a stalled voter": (
        {
            "save_age": 0,
            "commit_stall": 5,
            "others": [Voter(2, 12), DOWN, DOWN._replace(id=4), Voter(5, 10, can_write=False)],
        },
        2,
    ),
    "two voters need both disks": ({"save_age": 100, "commit_stall": 100, "others": [Voter(2, 12)]}, None),
}


@pytest.mark.parametrize(("changes", "expected"), CASES.values(), ids=CASES)
def test_a_leader_hands_over_only_if_that_helps(changes, expected):
    assert successor(STUCK._replace(**changes)) == expected


@pytest.mark.parametrize(
    ("status", "free", "expected"),
    [
        (DiskStatus(), 1 << 40, MAX_BACKLOG_BYTES),
        (DiskStatus(), 4000, 1000),
        (DiskStatus(log_limit=700), 4000, 200),
        (DiskStatus(log_limit=400), 4000, 0),
        (DiskStatus(Reason.LOW_SPACE), 4000, 0),
    ],
)
def test_the_backlog_must_fit_on_the_disk(status, free, expected):
    assert backlog_limit(status, free, appended_bytes=500) == expected


@pytest.mark.parametrize(("disks", "expected"), [([8], 8), ([8, 0], 8), ([8, 0, 0], 0), ([8, 0, 5], 5)])
def test_a_commit_waits_for_the_fastest_majority(disks, expected):
    assert quorum_latency(disks) == expected


@pytest.mark.parametrize(
    ("seconds", "size", "expected"),
    [([0.1, 0.08, 4], 0, 0.08), ([0.001, 4, 4], 0, 0), ([1, 1, 1, 0.001], 0, 0), ([0.08] * 3, 4 << 20, 0)],
)
def test_a_disk_is_slow_if_several_writes_in_a_row_are_slow_for_their_size(seconds, size, expected):
    latency = SyncLatency()
    for each in seconds:
        latency.add(each, size)
    assert latency.slow_seconds == expected
