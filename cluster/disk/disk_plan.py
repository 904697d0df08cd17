"""Decides what a member does with its disk next, and whether it takes writes. Nothing here has I/O or a clock.

The log can be deleted only after a snapshot, and a snapshot needs space. So a member that lets its log fill the disk
can never write again. `plan` picks one step at a time to prevent that, and to replace damaged files. `status_of` says
what clients get meanwhile, and `remember` what a finished step means for the next ones.

For example, a state of 10 MiB is rewritten on a volume of 80 MiB. When about 50 MiB are left, `plan` returns `Delete`.
When the log has used half of what the next snapshot leaves, it returns a checkpoint, which frees the whole log. The
status has no reason all that time, and only limits the log's growth during the steps. `storage/space.py` has the
thresholds.
"""

from __future__ import annotations

from enum import Enum
from typing import Final, NamedTuple

from cluster.disk.disk_status import DiskStatus, Reason
from cluster.storage.durable import cheaper_log_bytes
from cluster.storage.retention import ONLY_NEWEST, WITH_FALLBACK, Keep
from cluster.storage.space import Free, Space
from raft.messages import ConfState

MAX_LOG_BYTES = 96 << 20
"""With more bytes in the log since the last snapshot, a new one is due, also after few commands."""

USUAL_COUNT: Final = 10_000
"""etcd's lowest default for `snapshot_count`, and what kubeadm sets. Who asks for fewer gets them at any cost."""

FIRST_RETRY_SECONDS: Final = 0.5
RETRY_SECONDS: Final = 30.0
"""A failed snapshot is retried after this time. For a checkpoint, it is the end of an exponential backoff."""

ATTEMPTS_WITHOUT_FILES: Final = 3

STALL_SECONDS: Final = 0.1
"""No regular snapshot starts while a save of the log has been pending for longer."""

LAST_BYTES: Final = 1 << 30
"""A larger state gets no checkpoint at a stop, because it would not end in time."""

MIN_RESERVE_BYTES: Final = 4 << 20
MAX_RESERVE_BYTES: Final = 32 << 20
"""A member with less data has no reserve. One with much more soon has old files, which serve the same purpose."""

REST_FACTOR: Final = 10
"""After a `Check`, the next of its kind waits this many times as long as it took, and at least the seconds below."""
VERIFY_REST_SECONDS: Final = 0.5
PROBE_REST_SECONDS: Final = 2.0


# The steps


class Delete(NamedTuple):
    """Deletes the old files beyond `keep`."""

    keep: Keep


class Snapshot(NamedTuple):
    """Writes the state from memory, and then deletes the old files beyond `keep`.

    With a `reason`, it is a checkpoint: it is written without rests, the log begins a new file, and the old files are
    deleted at once. Afterwards, a start needs no earlier file."""

    keep: Keep
    reason: str = ""

    @property
    def is_checkpoint(self) -> bool:
        return bool(self.reason)


class Check(Enum):
    VERIFY = "reads the newest snapshot, to find damage"
    PROBE = "writes a temporary file, to correct the estimate of the free space"


Step = Delete | Snapshot | Check


class Outcome(Enum):
    DONE = "done"
    NO_SPACE = "a write has failed for lack of space"
    FAILED = "any other failure"


# What the decisions depend on


class History(NamedTuple):
    """What earlier steps mean for the next ones. Times are those of `Facts.now`."""

    # The next regular snapshot
    due_at_commands: int = 0
    applied_bytes: int = 0  # at the last snapshot
    snapshot_retry_at: float = 0.0
    # Checkpoints
    checkpoint_index: int = -1
    underestimate: int = 0  # by how many bytes the last one was larger than `Facts.dump_bytes`
    failures: int = 0  # since the last success, or since new damage was found
    retry_at: float = 0.0
    last_resort_index: int = -1
    last_resort_at: float = 0.0
    # The last deletion: the index of the newest snapshot then, and what was kept
    deleted: tuple[int, Keep] | None = None
    # Checks
    verify_at: float = 0.0
    probe_at: float = 0.0
    has_overestimated: bool = False  # a snapshot has run out of space, although it seemed to fit


class Running(NamedTuple):
    """A step, the facts at its beginning, and the bytes of its snapshot so far (0 if a child process writes it)."""

    step: Step
    began: Facts
    written_bytes: int = 0


class Facts(NamedTuple):
    """The defaults are those of a member without any trouble."""

    space: Space
    history: History = History()
    running: Running | None = None
    now: float = 0.0
    # The configuration
    snapshot_count: int = 100_000
    keep: Keep = Keep()
    pending_save_seconds: float = 0.0
    must_fork: bool = False  # the state machine has no `freeze`, and a child process dumps it
    # The files
    snapshot_index: int = 0
    appended_bytes: int = 0  # to the log, since the start
    is_wal_full: bool = False  # its last write has failed for lack of space
    is_space_corrected: bool = False  # a probe has found less than the volume reports
    reserved_bytes: int = 0
    was_full: bool = False  # `is_full` of the present status
    damage: str | None = None
    is_missing: bool = False  # the damaged file is gone
    # The state. Commands and bytes count since the start.
    applied_index: int = 0
    applied_commands: int = 0
    applied_bytes: int = 0
    dump_bytes: int | None = None  # the state machine's estimate, if it has one
    is_within_entry: bool = False  # then the state belongs to no index, and can't be written
    is_replaying: bool = False  # entries that were committed before the start are not applied yet
    # Requests
    is_asked: bool = False  # for a checkpoint
    is_snapshot_suspect: bool = False  # a peer has not taken the newest one
    is_stopping: bool = False
    # The other members
    voters: tuple[int, ...] = ()
    full_peers: frozenset[int] = frozenset()
    incoming_bytes: int = 0  # of the snapshot that the leader offers
    is_receiving: bool = False  # then that snapshot takes a part of its space already


def missing_bytes(facts: Facts) -> int:
    """What the operator must free if the leader's snapshot doesn't fit. The member waits until it does: each attempt
    would fill the volume, and fail."""
    must_wait = facts.incoming_bytes and not facts.is_receiving and facts.space.lacks_for(facts.incoming_bytes)
    return facts.space.lacks_to_work_with(facts.incoming_bytes) if must_wait else 0


def first_history(member_id: int, conf_state: ConfState, snapshot_count: int) -> History:
    """All members apply the same commands. So that they don't all write their snapshots at the same time, the first one
    is early, by a part of the interval that depends on the member's rank."""
    members = conf_state.voters + conf_state.learners
    rank = sum(member < member_id for member in members)
    early = snapshot_count * rank // max(len(members), rank + 1)
    return History(snapshot_count - early, applied_bytes=-(MAX_LOG_BYTES * early // max(snapshot_count, 1)))


# The next step


def plan(facts: Facts) -> Step | None:
    """The first of these that applies:

    1. Nothing while a step runs.
    2. At a stop, only the last checkpoint.
    3. Delete old files if space is short. That is quick, and a checkpoint may need their space.
    4. Probe if a write has contradicted the free space, on which all other decisions depend.
    5. A checkpoint for damage, for space, or on request.
    6. Verify the newest snapshot if a peer has not taken it. Only this member can tell whether the file is the reason.
    7. A regular snapshot.
    """
    if facts.running is not None:
        return None
    if facts.is_stopping:
        return _checkpoint(facts, "stop") if _needs_last_checkpoint(facts) else None
    if keep := _keep_after_deletion(facts):
        return Delete(keep)
    if _needs_probe(facts):
        return Check.PROBE
    if reason := _checkpoint_reason(facts):
        return _checkpoint(facts, reason)
    if facts.is_snapshot_suspect and facts.now >= facts.history.verify_at:
        return Check.VERIFY
    return Snapshot(facts.keep) if _can_snapshot(facts) and _is_snapshot_due(facts) else None


def _needs_last_checkpoint(facts: Facts) -> bool:
    """It makes the next start quick. With damage, it is necessary, because the memory has the only copy."""
    if facts.damage:
        return True
    is_quick = not facts.must_fork and facts.space.fits and facts.space.next <= LAST_BYTES
    return is_quick and facts.applied_index > facts.snapshot_index


def _keep_after_deletion(facts: Facts) -> Keep | None:
    """None if no deletion is due. The second newest snapshot goes last, because a start can fall back on it."""
    deleted = facts.history.deleted
    if not (facts.space.is_short or missing_bytes(facts)):
        return None
    if deleted is None or deleted[0] != facts.snapshot_index:
        return WITH_FALLBACK
    return ONLY_NEWEST if deleted[1] == WITH_FALLBACK else None


def _needs_probe(facts: Facts) -> bool:
    """Also while a correction keeps the disk full: the volume's figures don't show that a quota was raised."""
    if facts.now < facts.history.probe_at:
        return False
    has_failed = facts.history.has_overestimated or (facts.is_wal_full and not facts.space.is_exhausted)
    return has_failed or (facts.is_space_corrected and (facts.space.is_full or missing_bytes(facts) > 0))


def _checkpoint_reason(facts: Facts) -> str:
    """Empty if none is due. During the replay, a checkpoint could not replace the log."""
    if facts.is_replaying:
        return ""
    if facts.now >= facts.history.retry_at:
        if facts.damage:
            return "damage"
        has_changed = facts.applied_index > facts.history.checkpoint_index
        if has_changed and (facts.space.wants_checkpoint or _makes_way_for_leader(facts) or _is_last_resort_due(facts)):
            return "space"
    return "request" if facts.is_asked else ""


def _makes_way_for_leader(facts: Facts) -> bool:
    space = facts.space
    gain = space.snapshot + space.log - space.next
    return space.fits and missing_bytes(facts) > 0 and space.lacks_for(facts.incoming_bytes) <= gain


def _is_last_resort_due(facts: Facts) -> bool:
    """The size of the next snapshot is only an estimate. So on a full disk, an attempt now and then finds out whether
    commands have shrunk the state enough."""
    history = facts.history
    may_have_shrunk = facts.now >= history.last_resort_at and facts.applied_index > history.last_resort_index
    return may_have_shrunk and facts.space.has_long_log and (facts.is_wal_full or _is_space_low(facts))


def _checkpoint(facts: Facts, reason: str) -> Snapshot | None:
    return None if facts.is_within_entry else Snapshot(_keep_after_checkpoint(facts), reason)


def _keep_after_checkpoint(facts: Facts) -> Keep:
    """Who has asked for more files than usual keeps them while there is room. A clean stop keeps the usual ones, too,
    so that a bad bit in its snapshot loses nothing."""
    wanted, usual = facts.keep, Keep()
    if facts.space.is_short or missing_bytes(facts):
        return ONLY_NEWEST
    if facts.is_stopping and not facts.damage:
        return wanted
    return ONLY_NEWEST._replace(
        snapshots=wanted.snapshots if wanted.snapshots > usual.snapshots else 1,
        segments=wanted.segments if wanted.segments > usual.segments else 1,
    )


def _can_snapshot(facts: Facts) -> bool:
    """With damage, only a checkpoint helps, and the old files may be the last good ones. During a stall, a state
    machine without `freeze` would block the event loop with its writes."""
    if facts.pending_save_seconds > STALL_SECONDS:
        return False
    is_new = facts.applied_index > facts.snapshot_index and not facts.is_within_entry
    return is_new and facts.space.fits and facts.damage is None and facts.now >= facts.history.snapshot_retry_at


def _is_snapshot_due(facts: Facts) -> bool:
    """A snapshot writes the whole state. So that a command costs the same in a large state as in a small one, the log
    must first have grown in proportion to the last snapshot (Raft thesis, section 5.1.2). If the next one would be
    larger, it waits up to a quarter longer. So it tends to come just after a compaction, when the state is smallest."""
    grown, least = facts.applied_bytes - facts.history.applied_bytes, cheaper_log_bytes(facts.space.snapshot)
    if facts.applied_commands < facts.history.due_at_commands:
        least = max(least, MAX_LOG_BYTES)
    elif facts.snapshot_count < USUAL_COUNT:
        return True
    return grown >= least and grown >= min(least + least // 4, cheaper_log_bytes(facts.dump_bytes or 0))


def must_hurry(facts: Facts) -> bool:
    """Whether a regular snapshot gives up its rests: another step waits for it, or the log outgrows it."""
    if facts.running is None:
        return False
    began = facts.running.began
    longest = max(MAX_LOG_BYTES, cheaper_log_bytes(began.space.snapshot)) // 4
    is_awaited = bool(facts.damage) or facts.is_asked or began.space.is_short
    return is_awaited or facts.applied_bytes - began.applied_bytes >= longest


def must_exit(facts: Facts) -> bool:
    """A member that can't write its deleted files again would forget what it acknowledges."""
    return facts.is_missing and (facts.history.failures >= ATTEMPTS_WITHOUT_FILES or not facts.applied_index)


def reserve_bytes(facts: Facts) -> int:
    """How much space to hold back for a limit that the volume doesn't show: enough for a checkpoint, and for the log
    meanwhile. None if the limit is known or space would be short, because the steps then keep their space free."""
    space, held = facts.space, facts.reserved_bytes
    wanted = max(min(space.snapshot + space.log, space.next + 2 * MIN_RESERVE_BYTES, MAX_RESERVE_BYTES), held)
    if wanted < MIN_RESERVE_BYTES or facts.is_space_corrected or facts.is_wal_full or facts.damage:
        return 0
    left = Free(space.free.log + held - wanted, space.free.snapshots + held - wanted - facts.incoming_bytes)
    return 0 if space._replace(free=left).is_short else wanted


# The status


def status_of(facts: Facts) -> DiskStatus:
    reason, missing = _refusal_reason(facts), _reported_shortage(facts)
    return DiskStatus(reason, facts.is_wal_full, facts.damage, facts.full_peers, _log_limit(facts), missing)


def _reported_shortage(facts: Facts) -> int:
    """0 while the member may still make the room by itself."""
    return missing_bytes(facts) if facts.was_full or not (facts.running or facts.reserved_bytes) else 0


def _refusal_reason(facts: Facts) -> Reason | None:
    if _is_space_low(facts) or _reported_shortage(facts):
        return Reason.WRITE_FAILED if facts.is_space_corrected else Reason.LOW_SPACE
    if facts.is_wal_full:
        return Reason.WRITE_FAILED
    if facts.damage and facts.history.failures:
        return Reason.REPAIR_FAILED
    # Each member must know this, because the leader takes all forwarded proposals.
    if 2 * len(facts.full_peers.intersection(facts.voters)) >= len(facts.voters) > 0:
        return Reason.PEERS_FULL
    return None


def _is_space_low(facts: Facts) -> bool:
    """A step that writes or deletes makes the free space swing, so the figures at its beginning count."""
    running = facts.running
    if running is not None and isinstance(running.step, Snapshot):
        space = running.began.space
        return space.is_used_up_by(space.log + facts.appended_bytes - running.began.appended_bytes)
    if running is not None and running.step is not Check.VERIFY:
        facts = running.began._replace(was_full=facts.was_full)
    if _keep_after_deletion(facts) and not facts.was_full:  # the deletion may well be enough
        return facts.space.is_exhausted
    return facts.space.is_full


def _log_limit(facts: Facts) -> int | None:
    """Otherwise, fast writes would take the space that the step is about to need, or to free."""
    running = facts.running
    if running is None or running.step is Check.VERIFY:
        return None
    return running.began.appended_bytes + running.began.space.log_allowance(running.written_bytes)


# The history


def remember(running: Running, outcome: Outcome, facts: Facts) -> History:
    """The history after a step. `facts` are those at its end."""
    step, began, history = running.step, running.began, facts.history
    if isinstance(step, Delete):  # also after a failure, which a repetition would meet again
        return history._replace(deleted=(began.snapshot_index, step.keep))
    if isinstance(step, Check):
        rest = REST_FACTOR * (facts.now - began.now)
        if step is Check.VERIFY:
            return history._replace(verify_at=facts.now + max(rest, VERIFY_REST_SECONDS))
        return history._replace(probe_at=facts.now + max(rest, PROBE_REST_SECONDS), has_overestimated=False)
    if outcome is Outcome.DONE:
        due_at_commands = began.applied_commands + facts.snapshot_count
        history = history._replace(due_at_commands=due_at_commands, applied_bytes=began.applied_bytes)
    else:
        history = history._replace(
            due_at_commands=0,
            snapshot_retry_at=facts.now + RETRY_SECONDS,
            has_overestimated=outcome is Outcome.NO_SPACE and began.space.fits,
        )
    return _after_checkpoint(history, step, outcome, began, facts) if step.is_checkpoint else history


def _after_checkpoint(history: History, step: Snapshot, outcome: Outcome, began: Facts, facts: Facts) -> History:
    history = history._replace(
        last_resort_index=began.applied_index if facts.was_full else -1, last_resort_at=facts.now + RETRY_SECONDS
    )
    if outcome is not Outcome.DONE:
        backoff = min(FIRST_RETRY_SECONDS * 2 ** min(history.failures, 8), RETRY_SECONDS)
        return history._replace(failures=history.failures + 1, retry_at=facts.now + backoff)
    return history._replace(
        failures=0,
        checkpoint_index=facts.snapshot_index,
        underestimate=0 if began.dump_bytes is None else max(facts.space.snapshot - began.dump_bytes, 0),
        deleted=(facts.snapshot_index, ONLY_NEWEST) if step.keep == ONLY_NEWEST else history.deleted,
    )


def after_new_damage(history: History) -> History:
    """The repair begins at once, whatever checkpoints have failed before."""
    return history._replace(failures=0, retry_at=0.0)


def after_overflow(history: History) -> History:
    """The leader's snapshot has run out of space, although it seemed to fit."""
    return history._replace(has_overestimated=True)


def while_not_full(history: History) -> History:
    """When the disk gets full, the first attempt of last resort begins at once."""
    return history._replace(last_resort_index=-1, last_resort_at=0.0)
