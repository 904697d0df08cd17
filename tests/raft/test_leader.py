"""A leader: how much it sends to a follower, how long it waits, and when it hands over."""

from __future__ import annotations

from typing import Any

import pytest

from raft import confchange
from raft.errors import ConfChangeRefused, ProposalDropped
from raft.messages import ConfChange, ConfChangeType, Entry, EntryType, Message, MessageType, ReadState, Role
from raft.progress import ProgressState
from tests.raft.network import Network
from tests.raft.test_paper import lead


@pytest.mark.parametrize("limit", [{"max_inflight_messages": 2}, {"max_inflight_bytes": 10}])
def test_only_a_follower_that_acknowledges_gets_more_than_the_limit(limit: dict[str, Any]) -> None:
    net = Network(3, **limit)
    net.elect(1)
    net.cut(3, 1, one_way=True)
    for _ in range(5):
        net.propose(1, b"12345")
    assert [len(net.nodes[member].log) for member in (2, 3)] == [1 + 5, 1 + 2]


def test_many_entries_are_split_into_messages_of_a_limited_size() -> None:
    net = Network(3, max_entries_bytes_per_message=10)
    net.elect(1)
    items = [b"item%d" % number for number in range(7)]
    net.propose(1, *items)
    assert net.nodes[2].data == items
    assert max(len(message.entries) for message in net.sent(MessageType.APP)) == 2


def test_a_follower_gets_only_heartbeats_while_its_snapshot_is_on_the_way() -> None:
    net = Network(3)
    leader = net.elect(1)
    net.isolate(3)
    net.propose(1, b"a")
    net.nodes[1].compact()
    net.heal()
    leader.tick()
    net.stabilize(until=lambda: any(message.type == MessageType.SNAP for message in net.wire))
    snapshot = net.wire.pop()
    net.delivered.clear()
    leader.report_unreachable(3)
    net.propose(1, b"b")
    net.tick(3)
    assert {message.type for message in net.delivered if message.to == 3} == {MessageType.HEARTBEAT}
    net.deliver(snapshot)
    net.tick(2)
    assert net.nodes[3].data == [b"a", b"b"]


def test_each_transfer_has_a_whole_election_timeout() -> None:
    net = Network(3)
    leader = net.elect(1)
    net.isolate(3)
    for _ in range(2):
        leader.transfer_leader(3)
        net.tick(9)
        assert leader.status().lead_transferee == 3
        net.tick(1)
        assert leader.status().lead_transferee == 0


def remove(member: int) -> ConfChange:
    return ConfChange(ConfChangeType.REMOVE, member)


def test_heartbeats_are_sent_at_their_interval() -> None:
    net = Network(2, heartbeat_ticks=3)
    net.elect(1)
    net.tick(9)
    assert len(net.sent(MessageType.HEARTBEAT)) == 3


def test_a_leader_waits_an_election_timeout_for_its_majority_each_time() -> None:
    net = Network(3)
    leader = net.elect(1)
    net.tick(11)
    net.isolate(1)
    net.tick(9, members=[1])
    assert leader.role == Role.LEADER


def test_a_leader_does_not_step_down_before_a_new_voter_could_answer() -> None:
    net = Network(1)
    leader = net.elect(1)
    net.tick(9)
    leader.propose_conf_change(ConfChange(ConfChangeType.ADD_VOTER, 2))
    net.stabilize()
    net.tick(1)
    assert leader.role == Role.LEADER


def test_a_forwarded_membership_change_must_be_alone_and_valid() -> None:
    leader = Network(2).elect(1)
    change, invalid = (Entry(0, 0, EntryType.CONF_CHANGE, confchange.encode(remove(member))) for member in (2, 0))
    for entries in ((change, change), (invalid,)):
        with pytest.raises(ConfChangeRefused):
            leader.step(Message(MessageType.PROP, 1, 2, entries=entries))


def test_a_removed_leader_accepts_no_more_writes_and_hands_over_to_a_voter() -> None:
    net = Network([1, 3], learners=[2])
    leader = net.elect(1)
    leader.propose_conf_change(remove(1))
    net.stabilize(until=lambda: leader.conf_state.voters == (3,))
    assert leader.role == Role.LEADER
    with pytest.raises(ProposalDropped):
        leader.step(Message(MessageType.PROP, 1, 3, entries=(Entry(0, 0, data=b"late"),)))
    net.stabilize()
    assert net.leaders == [3]


def test_writes_and_reads_that_waited_for_a_removed_member_continue_at_once() -> None:
    net = Network(2)
    leader = net.elect(1)
    leader.propose_conf_change(remove(2))
    net.stabilize(until=lambda: any(message.type == MessageType.APP_RESP for message in net.wire))
    net.isolate(2)
    leader.propose(b"a")
    leader.read_index(b"read")
    net.stabilize()
    assert (net.nodes[1].data, net.nodes[1].read_states) == ([b"a"], [ReadState(1, b"read")])


def test_a_silent_learner_does_not_count_as_active() -> None:
    """Otherwise it could be promoted, and the cluster would need its vote."""
    net = Network(1, learners=[2], election_ticks=10)
    leader = net.elect(1)
    assert leader.status().progress[2].recent_active
    net.isolate(2)
    net.tick(2 * 10)
    assert not leader.status().progress[2].recent_active


def test_reads_are_confirmed_without_asking_learners() -> None:
    net = Network(2, learners=[3])
    net.elect(1).read_index(b"read")
    net.stabilize()
    assert [message.to for message in net.sent(MessageType.HEARTBEAT)] == [2]


def test_a_member_is_asked_to_take_over_only_when_it_has_all_entries() -> None:
    net = Network(3)
    leader = net.elect(1)
    leader.propose(b"a")
    leader.transfer_leader(3)
    net.lose(MessageType.APP)
    net.stabilize()
    assert net.sent(MessageType.TIMEOUT_NOW) == []


def lagging() -> Network:
    """Member 3 lacks entries that the leader has deleted."""
    net = Network(3)
    net.elect(1)
    net.isolate(3)
    net.propose(1, b"a", b"b")
    net.nodes[1].compact()
    net.heal()
    return net


def test_a_failed_snapshot_is_repeated_after_the_next_answer_to_a_heartbeat() -> None:
    net = lagging()
    net[1].tick()
    net.stabilize(until=lambda: any(message.type == MessageType.SNAP for message in net.wire))
    net.wire.clear()
    net.delivered.clear()
    net[1].report_snapshot(3, False)
    net.stabilize()
    assert net.delivered == []
    net.tick(1)
    assert net.sent(MessageType.SNAP, MessageType.APP)[0].type == MessageType.SNAP


def test_a_late_report_about_a_snapshot_does_not_pause_a_follower() -> None:
    net = Network(2)
    net.elect(1).report_snapshot(2, True)
    net.propose(1, b"a")
    assert net.nodes[2].data == [b"a"]


def test_a_follower_that_was_unreachable_gets_entries_again_without_waiting_for_each_answer() -> None:
    net = Network(3)
    leader = net.elect(1)
    leader.report_unreachable(3)
    leader.step(Message(MessageType.APP_RESP, 1, 3, leader.term, index=1))
    net.cut(3, 1, one_way=True)
    net.propose(1, b"a")
    net.propose(1, b"b")
    assert len(net.nodes[3].log) == 3


def sending_snapshot() -> tuple[Network, Message]:
    """The leader has sent this snapshot to member 3, and it has not arrived yet."""
    net = lagging()
    net[1].tick()
    net.stabilize(until=lambda: any(message.type == MessageType.SNAP for message in net.wire))
    net.delivered.clear()
    return net, net.wire.pop()


def test_entries_follow_a_snapshot_even_if_its_acknowledgement_is_lost() -> None:
    net, snapshot = sending_snapshot()
    net.deliver(snapshot)
    net.nodes[3].process()
    net.propose(1, b"c")
    assert net.nodes[3].data == [b"a", b"b"], "the leader waits for an answer"
    net.tick(1)
    assert (net.nodes[3].data, net.sent(MessageType.SNAP)) == ([b"a", b"b", b"c"], [snapshot])


def test_only_the_acknowledgement_of_a_snapshot_ends_the_wait_for_it() -> None:
    net, snapshot = sending_snapshot()
    for reject in (False, True):
        net[1].step(Message(MessageType.APP_RESP, 1, 3, 1, index=3 if reject else 1, reject=reject))
        assert net.nodes[1].process() == []
    assert net[1].status().progress[3].pending_snapshot == 3
    net[3].step(snapshot)
    net.propose(1, b"c")
    assert net.nodes[3].data == [b"a", b"b", b"c"]


def test_after_a_rejection_the_leader_sends_one_message_at_a_time() -> None:
    net = Network(3)
    leader = net.elect(1)
    net.isolate(3)
    net.propose(1, b"a")
    leader.step(Message(MessageType.APP_RESP, 1, 3, 1, log_term=1, index=2, reject=True, reject_hint=1))
    assert [len(message.entries) for message in net.nodes[1].process()] == [1]
    leader.propose(b"b")
    assert [message.to for message in net.nodes[1].process()] == [2]


def test_a_lost_probe_is_repeated_even_if_the_follower_has_all_entries() -> None:
    net = Network(3)
    leader = net.elect(1)
    leader.report_unreachable(3)
    net.lose(MessageType.APP)
    net.tick(1)
    net.heal()
    net.tick(1)
    assert leader.status().progress[3].state == ProgressState.REPLICATE


def test_an_answer_to_a_heartbeat_does_not_raise_the_limit_of_unacknowledged_messages() -> None:
    net = Network(2, max_inflight_messages=2)
    net.elect(1)
    net.lose(MessageType.APP_RESP)
    net.propose(1, b"a")
    net.tick(1)
    net.propose(1, b"b")
    net.propose(1, b"c")
    assert len(net.nodes[2].log) == 1 + 2


def test_heartbeats_add_no_entries_to_a_full_window() -> None:
    net = Network(2, max_inflight_messages=2)
    net.elect(1)
    net.lose(MessageType.APP_RESP)
    for item in (b"a", b"b", b"c"):
        net.propose(1, item)
    net.tick(3)
    assert len(net.nodes[2].log) == 1 + 2


def test_a_heartbeat_does_not_commit_an_entry_that_only_a_minority_has() -> None:
    net = Network(5)
    net.elect(1)
    for member in (3, 4, 5):
        net.isolate(member)
    net.propose(1, b"a")
    net.tick(1)
    assert (len(net.nodes[2].log), net.nodes[2].data) == (2, [])


@pytest.mark.parametrize("answer", [MessageType.APP_RESP, MessageType.HEARTBEAT_RESP])
def test_the_answer_of_a_removed_member_is_ignored(answer: MessageType) -> None:
    leader = Network(3).elect(1)
    leader.step(Message(answer, 1, 9, leader.term, index=1))
    assert not leader.has_ready()


def test_a_transfer_to_a_member_that_lacks_entries_needs_no_heartbeat() -> None:
    net = Network(3)
    leader = net.elect(1)
    net.isolate(3)
    net.propose(1, b"a")
    net.heal()
    leader.transfer_leader(3)
    net.stabilize()
    assert net.leaders == [3]


def test_a_removed_leader_hands_over_to_a_member_with_all_entries() -> None:
    net = Network(4)
    leader = net.elect(1)
    net.isolate(2)
    leader.propose_conf_change(remove(1))
    net.stabilize()
    assert net.leaders == [3]


@pytest.mark.parametrize(("check_quorum", "role"), [(True, Role.FOLLOWER), (False, Role.LEADER)])
def test_a_new_leader_without_answers_checks_its_majority_after_one_timeout(check_quorum: bool, role: Role) -> None:
    net = Network(3, check_quorum=check_quorum)
    net.lose(MessageType.APP_RESP, MessageType.HEARTBEAT_RESP)
    leader = net.elect(1)
    net.tick(10)
    assert leader.role == role


def test_a_membership_change_keeps_the_progress_of_the_others_and_probes_a_new_member_at_the_end() -> None:
    net = Network(2)
    leader = net.elect(1)
    net.propose(1, b"a", b"b")
    leader.apply_conf_change(ConfChange(ConfChangeType.ADD_LEARNER, 3))
    old, new = leader.status().progress.values()
    assert (old.match, new.match, new.next) == (3, 0, 3)


def test_a_removed_leader_commits_nothing_after_it_has_stepped_down() -> None:
    net = Network(2)
    leader = net.elect(1)
    leader.propose_conf_change(remove(1))
    net.stabilize(until=lambda: any(message.type == MessageType.APP_RESP for message in net.wire))
    leader.propose(b"a")
    leader.step(net.wire.pop())
    net.nodes[1].process()
    leader.step(Message(MessageType.APP_RESP, 1, 2, 1, index=3, commit=2))
    assert (leader.role, leader.commit) == (Role.FOLLOWER, 2)


def test_only_a_member_that_has_answered_since_the_last_check_of_the_majority_gets_a_snapshot() -> None:
    net = Network(3)
    leader = net.elect(1)
    leader.report_unreachable(3)
    net.propose(1, b"a")
    net.nodes[1].compact()
    leader.step(Message(MessageType.HEARTBEAT_RESP, 1, 3, leader.term))
    for _ in range(10):
        leader.tick()
    assert {message.type for message in net.nodes[1].process()} == {MessageType.HEARTBEAT}
    net.tick(1)
    assert net.nodes[3].data == [b"a"]


def test_an_unreachable_member_is_probed_only_after_it_has_answered_a_heartbeat() -> None:
    net = Network(3)
    leader = net.elect(1)
    leader.report_unreachable(3)
    leader.propose(b"a")
    assert [message.to for message in net.nodes[1].process()] == [2]


def test_a_transfer_continues_when_another_member_is_added() -> None:
    leader = Network(3).elect(1)
    leader.transfer_leader(3)
    leader.apply_conf_change(ConfChange(ConfChangeType.ADD_LEARNER, 4))
    assert leader.status().lead_transferee == 3


def test_a_removed_leader_leaves_immediately_if_the_others_already_know_about_it() -> None:
    net = Network(3)
    leader = net.elect(1)
    leader.apply_conf_change(remove(1))
    assert leader.role == Role.FOLLOWER


def test_a_write_does_not_delay_a_membership_change() -> None:
    net = Network(3)
    leader = net.elect(1)
    leader.propose(b"a")
    leader.propose_conf_change(remove(3))
    net.stabilize()
    assert leader.conf_state.voters == (1, 2)


def test_a_late_acknowledgement_does_not_end_the_search_for_the_common_entries() -> None:
    net = Network(3)
    leader = net.elect(1)
    net.propose(1, b"a")
    leader.report_unreachable(3)
    leader.step(Message(MessageType.APP_RESP, 1, 3, leader.term, index=1))
    assert leader.status().progress[3].state == ProgressState.PROBE


def test_a_late_answer_to_a_probe_does_not_skip_the_entries_before_the_probe() -> None:
    raw, _ = lead(1, 1, 1)
    raw.step(Message(MessageType.APP_RESP, 1, 2, raw.term, index=1))
    assert raw.status().progress[2].next == 2


def test_the_leader_commits_and_tells_the_others_when_its_own_disk_is_the_last_of_the_majority() -> None:
    net = Network(2)
    leader = net.elect(1)
    leader.propose(b"a")
    ready = leader.ready()
    leader.step(Message(MessageType.APP_RESP, 1, 2, leader.term, index=2))
    net.nodes[1].save(ready)
    leader.advance(ready)
    assert [message.commit for message in net.nodes[1].process()] == [2]
