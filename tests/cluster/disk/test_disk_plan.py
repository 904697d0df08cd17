"""What a member does with its disk, and what it tells its clients, for each situation."""

import pytest

from cluster.disk.disk_plan import (
    LAST_BYTES,
    MAX_LOG_BYTES,
    RETRY_SECONDS,
    USUAL_COUNT,
    Check,
    Delete,
    Facts,
    History,
    Outcome,
    Running,
    Snapshot,
    first_history,
    must_exit,
    must_hurry,
    plan,
    remember,
    status_of,
)
from cluster.disk.disk_status import Reason
from cluster.storage.durable import SMALL_SNAPSHOT_BYTES
from cluster.storage.retention import ONLY_NEWEST, WITH_FALLBACK, Keep
from cluster.storage.space import Free, Space
from raft.messages import ConfState

MIB = 1 << 20
NOW = 100.0


def space(free, log=1, snapshot=10):
    """In MiB. The state is constant."""
    return Space(Free(free * MIB, free * MIB), snapshot * MIB, log * MIB, snapshot * MIB)


def changed(facts, **changes):
    """Also takes the fields of the history."""
    history = {name: changes.pop(name) for name in History._fields if name in changes and name not in Facts._fields}
    return facts._replace(history=facts.history._replace(**history), **changes)


ROOMY = Facts(space(1000), History(due_at_commands=10), now=NOW, snapshot_count=10, snapshot_index=5, applied_index=9)
DUE = changed(ROOMY, applied_commands=10)
SHORT = changed(ROOMY, space=space(45))
CLEANED = changed(SHORT, deleted=(5, ONLY_NEWEST))
LONG_LOG = changed(CLEANED, space=space(35, log=30))
FULL = changed(CLEANED, space=space(8, log=3), was_full=True)
DAMAGED = changed(ROOMY, damage="a file")
STOPPING = changed(ROOMY, is_stopping=True)
REGULAR = Snapshot(Keep())
FOR_SPACE, FOR_DAMAGE, ON_REQUEST = (Snapshot(ONLY_NEWEST, reason) for reason in ("space", "damage", "request"))


def during(step, began, written_bytes=0, **changes):
    return changed(began, running=Running(step, began, written_bytes), **changes)


def after(step, outcome, began, **changes):
    ended = changed(began, **changes)
    return ended._replace(history=remember(Running(step, began), outcome, ended))


PLANS = {
    "nothing is due": (ROOMY, None),
    "one step at a time": (during(Check.VERIFY, DUE, damage="a file", is_asked=True), None),
    # Regular snapshots
    "enough commands": (DUE, REGULAR),
    "one command too few": (changed(DUE, applied_commands=9), None),
    "a long log": (changed(ROOMY, applied_bytes=MAX_LOG_BYTES), REGULAR),
    "one byte too few": (changed(ROOMY, applied_bytes=MAX_LOG_BYTES - 1), None),
    "no snapshot while the disk stalls": (changed(DUE, pending_save_seconds=1), None),
    "no snapshot within an entry": (changed(DUE, is_within_entry=True), None),
    "the newest snapshot has this state": (changed(DUE, applied_index=5), None),
    "a snapshot during the replay": (changed(DUE, is_replaying=True), REGULAR),
    "no snapshot that would not fit": (changed(FULL, applied_commands=10, last_resort_index=9), None),
    "no snapshot while damage waits": (changed(DUE, damage="a file", retry_at=NOW + 1), None),
    "a failed snapshot rests": (after(REGULAR, Outcome.FAILED, DUE, now=NOW + 1), None),
    "and is retried": (changed(after(REGULAR, Outcome.FAILED, DUE), now=NOW + RETRY_SECONDS), REGULAR),
    # Old files
    "short of space": (SHORT, Delete(WITH_FALLBACK)),
    "still short": (after(Delete(WITH_FALLBACK), Outcome.DONE, SHORT), Delete(ONLY_NEWEST)),
    "that was enough": (after(Delete(WITH_FALLBACK), Outcome.DONE, SHORT, space=space(60)), None),
    "a failed deletion is not repeated": (after(Delete(ONLY_NEWEST), Outcome.FAILED, SHORT), None),
    "a new snapshot makes old files": (changed(CLEANED, snapshot_index=8), Delete(WITH_FALLBACK)),
    "a checkpoint leaves none": (after(FOR_SPACE, Outcome.DONE, LONG_LOG, snapshot_index=9, space=space(45)), None),
    "deletion before repair": (changed(SHORT, damage="a file"), Delete(WITH_FALLBACK)),
    # Checkpoints
    "the log takes the snapshot's space": (LONG_LOG, FOR_SPACE),
    "not twice for one state": (changed(LONG_LOG, checkpoint_index=9), None),
    "the last resort": (FULL, FOR_SPACE),
    "not for a short log": (changed(FULL, space=space(8, log=1)), None),
    "not again without commands": (changed(after(FOR_SPACE, Outcome.NO_SPACE, FULL), now=NOW + 60), None),
    "not again at once": (changed(after(FOR_SPACE, Outcome.NO_SPACE, FULL), now=NOW + 29, applied_index=10), None),
    "but later": (changed(after(FOR_SPACE, Outcome.NO_SPACE, FULL), now=NOW + 30, applied_index=10), FOR_SPACE),
    "damage": (DAMAGED, FOR_DAMAGE),
    "damage before a snapshot": (changed(DUE, damage="a file", is_snapshot_suspect=True), FOR_DAMAGE),
    "a failed repair rests": (after(FOR_DAMAGE, Outcome.FAILED, DAMAGED), None),
    "a request does not": (after(FOR_DAMAGE, Outcome.FAILED, DAMAGED, is_asked=True), ON_REQUEST),
    "no checkpoint during the replay": (changed(DAMAGED, is_asked=True, is_replaying=True), None),
    "no checkpoint within an entry": (changed(DAMAGED, is_within_entry=True), None),
    "more files were asked for": (
        changed(ROOMY, is_asked=True, keep=Keep(5, 2)),
        Snapshot(Keep(5, 1, extras=False), "request"),
    ),
    "but there is no room for them": (changed(CLEANED, is_asked=True, keep=Keep(5, 5)), ON_REQUEST),
    # Checks
    "a peer refuses the snapshot": (changed(DUE, is_snapshot_suspect=True), Check.VERIFY),
    "verification rests": (after(Check.VERIFY, Outcome.DONE, ROOMY, is_snapshot_suspect=True), None),
    "the WAL is full, and the volume is not": (changed(ROOMY, is_wal_full=True), Check.PROBE),
    "both are full": (changed(CLEANED, space=space(0), is_wal_full=True), None),
    "a snapshot should have fit": (after(REGULAR, Outcome.NO_SPACE, DUE), Check.PROBE),
    "full only by the correction": (changed(FULL, is_space_corrected=True), Check.PROBE),
    "a correction with room stays": (changed(CLEANED, is_space_corrected=True), None),
    "the probe rests": (after(Check.PROBE, Outcome.DONE, changed(ROOMY, is_wal_full=True)), None),
    # The stop
    "a clean stop keeps a fallback": (STOPPING, Snapshot(Keep(), "stop")),
    "nothing new": (changed(STOPPING, applied_index=5), None),
    "a fork takes too long": (changed(STOPPING, must_fork=True), None),
    "a large state, too": (changed(STOPPING, space=space(9000, snapshot=LAST_BYTES // MIB + 1)), None),
    "no room": (changed(FULL, is_stopping=True), None),
    "the only copy": (changed(FULL, is_stopping=True, must_fork=True, damage="a file"), Snapshot(ONLY_NEWEST, "stop")),
}


@pytest.mark.parametrize(("facts", "step"), PLANS.values(), ids=PLANS)
def test_the_next_step(facts, step):
    assert plan(facts) == step


THREE = changed(ROOMY, voters=(1, 2, 3))
REASONS = {
    "room": (ROOMY, None),
    "a checkpoint will help": (LONG_LOG, None),
    "no room for half a snapshot": (changed(FULL, was_full=False), Reason.LOW_SPACE),
    "old files may help": (changed(ROOMY, space=space(8)), None),
    "while they are deleted": (during(Delete(WITH_FALLBACK), changed(ROOMY, space=space(8)), space=space(3)), None),
    "it stays full until they have": (changed(ROOMY, space=space(8), was_full=True), Reason.LOW_SPACE),
    "the log can't wait for that": (changed(ROOMY, space=space(3)), Reason.LOW_SPACE),
    "a snapshot takes its own space": (during(FOR_SPACE, LONG_LOG, space=space(2)), None),
    "the log has taken it": (during(FOR_SPACE, LONG_LOG, appended_bytes=22 * MIB), Reason.LOW_SPACE),
    "a probe gives its space back": (during(Check.PROBE, ROOMY, space=space(0)), None),
    "another limit": (changed(ROOMY, is_wal_full=True), Reason.WRITE_FAILED),
    "a limit that a probe has found": (changed(FULL, is_space_corrected=True), Reason.WRITE_FAILED),
    "damage": (DAMAGED, None),
    "a failed repair": (after(FOR_DAMAGE, Outcome.FAILED, DAMAGED), Reason.REPAIR_FAILED),
    "one of three is full": (changed(THREE, full_peers=frozenset({2})), None),
    "and a learner": (changed(THREE, full_peers=frozenset({2, 4})), None),
    "two of three": (changed(THREE, full_peers=frozenset({2, 3})), Reason.PEERS_FULL),
    "one of two": (changed(ROOMY, voters=(1, 2), full_peers=frozenset({2})), Reason.PEERS_FULL),
    "all three": (changed(FULL, voters=(1, 2, 3), full_peers=frozenset({2, 3})), Reason.LOW_SPACE),
}


@pytest.mark.parametrize(("facts", "reason"), REASONS.values(), ids=REASONS)
def test_why_writes_are_refused(facts, reason):
    status = status_of(facts)
    assert (status.reason, status.refuses_all) == (reason, facts.is_wal_full)


def test_the_log_grows_in_step_with_a_snapshot_and_leaves_it_room():
    began = changed(LONG_LOG, appended_bytes=500 * MIB)
    limits = [status_of(during(FOR_SPACE, began, written * MIB)).log_limit for written in (0, 5, 10)]
    assert 500 * MIB < limits[0] < limits[1] < limits[2] < (500 + 35 - 10) * MIB
    assert {status_of(during(step, began)).log_limit for step in (Delete(ONLY_NEWEST), Check.PROBE)} == {limits[0]}
    assert status_of(began).log_limit is status_of(during(Check.VERIFY, began)).log_limit is None


@pytest.mark.parametrize(
    ("facts", "hurries"),
    [
        (during(REGULAR, DUE), False),
        (during(REGULAR, DUE, is_asked=True), True),
        (during(REGULAR, DUE, damage="a file"), True),
        (during(REGULAR, CLEANED), True),
        (during(REGULAR, DUE, applied_bytes=MAX_LOG_BYTES // 4 - 1), False),
        (during(REGULAR, DUE, applied_bytes=MAX_LOG_BYTES // 4), True),
    ],
)
def test_when_a_snapshot_gives_up_its_rests(facts, hurries):
    assert must_hurry(facts) is hurries


def test_a_repair_backs_off_and_only_a_missing_file_ends_the_member():
    facts, rests, exits = DAMAGED, [], []
    for _ in range(8):
        facts = after(FOR_DAMAGE, Outcome.FAILED, facts)
        rests.append(facts.history.retry_at - NOW)
        exits.append(must_exit(changed(facts, is_missing=True)))
        assert not must_exit(facts)
    assert rests == [0.5, 1, 2, 4, 8, 16, 30, 30]
    assert exits.index(True) == 2
    assert must_exit(changed(ROOMY, is_missing=True, applied_index=0)), "its memory has no copy"


def test_a_checkpoint_corrects_the_state_machines_estimate():
    began = changed(ROOMY, dump_bytes=7 * MIB)
    assert after(ON_REQUEST, Outcome.DONE, began).history.underestimate == 3 * MIB
    assert after(ON_REQUEST, Outcome.DONE, ROOMY).history.underestimate == 0


def snapshots_at(facts, states):
    """The positions of the states after which a snapshot is made."""
    positions = []
    for position, state in enumerate(states, 1):
        facts = changed(facts, **state)
        if plan(facts) is not None:
            positions.append(position)
            facts = after(REGULAR, Outcome.DONE, facts)
    return positions


@pytest.mark.parametrize(("count", "made"), [(USUAL_COUNT - 1, 12), (USUAL_COUNT, 3), (1000 * USUAL_COUNT, 3)])
def test_a_large_state_waits_for_a_log_in_proportion_unless_the_count_is_unusual(count, made):
    large = space(100_000, snapshot=(6 * MAX_LOG_BYTES + SMALL_SNAPSHOT_BYTES) // MIB)
    states = ({"applied_bytes": n * MAX_LOG_BYTES, "applied_commands": n * USUAL_COUNT} for n in range(1, 13))
    assert len(snapshots_at(changed(ROOMY, space=large, snapshot_count=count, due_at_commands=count), states)) == made


@pytest.mark.parametrize(("compacts_at", "begins_at"), [(50, 96), (110, 110), (500, 120)])
def test_the_snapshot_of_a_swollen_state_waits_a_little_for_a_compaction(compacts_at, begins_at):
    states = ({"applied_bytes": n * MIB, "dump_bytes": (100 + n % compacts_at) * MIB} for n in range(1, 130))
    assert snapshots_at(ROOMY, states) == [begins_at]


def test_members_take_snapshots_at_different_times():
    members = ConfState((3, 7, 5), (9,))
    histories = [first_history(member, members, 100) for member in (3, 5, 7, 9)]
    assert [history.due_at_commands for history in histories] == [100, 75, 50, 25]
    assert [history.applied_bytes // MIB for history in histories] == [0, -24, -48, -72]
    assert first_history(8, ConfState((3, 7)), 100).due_at_commands == 34  # doesn't know yet that it is a member
    assert first_history(1, ConfState(()), 100).due_at_commands == 100


def test_only_the_first_snapshot_is_early():
    facts = ROOMY._replace(history=first_history(2, ConfState((1, 2)), 10))
    assert snapshots_at(facts, ({"applied_commands": n} for n in range(1, 30))) == [5, 15, 25]


def test_a_member_makes_room_for_the_leaders_snapshot_before_it_says_what_is_missing():
    offered = changed(ROOMY, space=space(100, log=30), incoming_bytes=110 * MIB)
    for step in (Delete(WITH_FALLBACK), Delete(ONLY_NEWEST), FOR_SPACE):
        assert (plan(offered), status_of(during(step, offered)).reason) == (step, None)
        offered = after(step, Outcome.DONE, offered)
    waiting = changed(offered, incoming_bytes=200 * MIB)
    assert (plan(waiting), status_of(waiting).is_full, status_of(waiting).missing_bytes) == (None, True, 326 * MIB)
    assert plan(changed(waiting, is_space_corrected=True)) is Check.PROBE
    assert status_of(changed(waiting, is_receiving=True)).reason is None
