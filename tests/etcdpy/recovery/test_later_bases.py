"""A base that is ahead of the backup's log waits for it, and is kept if `follow` stops meanwhile."""

from unittest.mock import Mock

import pytest

from etcdpy.recovery.archive import follow
from etcdpy.recovery.archive.feed import Feed
from etcdpy.recovery.archive.folder import Survey
from etcdpy.recovery.archive.recovery import play
from etcdpy.recovery.folder_claim import claimed
from etcdpy.recovery.follow_endpoints import Source
from etcdpy.recovery.history_choice import THE_END
from etcdpy.recovery.moments import SECOND
from etcdpy.recovery.snapshot_file import no_progress
from tests.support.cluster import Cluster, eventually


@pytest.fixture(scope="module")
def member():
    with Cluster(1) as cluster:
        yield cluster.leader


@pytest.mark.parametrize(("has_gap", "bases"), [(False, [2]), (True, [1, 1])])
def test_a_base_waits_for_a_stalled_log_and_is_dropped_at_a_gap(member, tmp_path, monkeypatch, has_gap, bases):
    """The work of both threads happens in this one: the log goes on while the base waits."""

    def go_on(_):
        if has_gap:
            follower._begin_timeline(Source([feed], feed.history, "compacted"), follower._writer.label)
        follower._advance()

    monkeypatch.setattr(follow, "BASE_SECONDS", 0)
    monkeypatch.setattr(follow, "needs_base", Mock(return_value=True))
    feed = Feed(member.endpoint, None, None)
    follower = follow.Follower(tmp_path, [feed], 3600 * SECOND, print, no_progress)
    monkeypatch.setattr(follower._stopped, "wait", go_on)
    with claimed(tmp_path) as follower._claim:
        eventually(lambda: follower._advance() and feed.history, "a current backup")
        member.put("/a")
        follower._renew_base()
    feed.close()
    survey = Survey(tmp_path, verifies=True)
    assert (survey.damage, [len(span.bases) for span in survey.spans]) == ([], bases)


@pytest.mark.parametrize("has_gap", [False, True])
def test_a_stop_keeps_the_writes_that_only_the_waiting_base_has(member, tmp_path, monkeypatch, has_gap):
    """The cluster may be lost, so they matter more than a folder without a warning."""

    def restored_keys():
        return play(Survey(tmp_path, verifies=True), THE_END, no_progress).machine.count_keys()

    monkeypatch.setattr(follow, "needs_base", Mock(return_value=True))
    feed = Feed(member.endpoint, None, None)
    follower = follow.Follower(tmp_path, [feed], 3600 * SECOND, print, no_progress)
    with claimed(tmp_path) as follower._claim:
        eventually(lambda: follower._advance() and feed.history, "a current backup")
        before = restored_keys()
        member.put(f"/{has_gap}/in-the-base")
        follower._stopped.set()
        follower._renew_base()
        assert restored_keys() == before + 1

        member.put(f"/{has_gap}/later")
        if has_gap:
            follower._begin_timeline(Source([feed], feed.history, "compacted"), follower._writer.label)
        eventually(follower._advance, "a current backup")
    feed.close()
    assert restored_keys() == before + 2
    assert ["the log after this base" in line for line in Survey(tmp_path, verifies=True).damage] == [True] * has_gap
