"""Reads a stopped member's data directory as the source of a restore, and reports what it lacks."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from typing import Final

from cluster.members.cluster_version import ClusterVersion, ProgramTooOld
from cluster.recovery.replay import Replayed, replay
from cluster.recovery.salvage import Salvage, salvage
from cluster.storage.data_dir import DataDirInUse, locked_for_reading
from cluster.storage.failures import DataCorrupt
from cluster.storage.read_only_disk import ReadOnlyDisk
from cluster.storage.snapshot_format import CorruptSnapshot
from cluster.storage.wal.salvage import ForeignLog
from etcdpy import __version__
from etcdpy.recovery.snapshot_file import InvalidSnapshot
from etcdpy.server.etcd_files.directory.files import Layout, is_etcds
from etcdpy.server.etcd_files.snapshot.file import Progress
from etcdpy.server.member.commands import since
from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.v2.store.store import Store
from raft.messages import Entry

DAMAGE_LINES: Final = 20

_WAL_ELSEWHERE: Final = "If the member ran with --wal-dir, give that directory as --source-wal-dir."
_UNCHECKED: Final = (
    "As a last resort, give a damaged snapshot file itself with --skip-hash-check: keys and values may then be wrong."
)


def load_directory(
    source: Layout,
    *,
    verifies: bool,
    bump_revision: int,
    exact_bump: bool = False,
    progress: Progress,
    tell: Callable[[str], object],
) -> StateMachine:
    """The state with which a new cluster begins. With `verifies`, damage is refused. `tell` gets the lines of a report.
    Raises InvalidSnapshot and OSError."""
    machine = StateMachine(Store())
    try:
        with locked_for_reading(str(source.data), str(source.wal)):
            found = _salvage(source)
            if found.damage and verifies:
                advice = "To restore what is undamaged, add --skip-hash-check."
                raise InvalidSnapshot(" ".join((f"{found.damage[0]}.", advice, *_loss(found, source))))
            replayed = replay(found.saved, _reported(found, progress), machine, ClusterVersion(__version__, since))
    except DataDirInUse as error:
        raise InvalidSnapshot(f"{error}. Stop the member first, or use `etcdpyctl snapshot save`") from None
    except (DataCorrupt, ProgramTooOld) as error:
        raise InvalidSnapshot(str(error)) from None
    for line in (*_damage(found), *_content(found, replayed, machine), *_loss(found, source)):
        tell(line)
    machine.begin_again(replayed.applier.stamp_ns, bump_revision, exact=exact_bump)
    return machine


def _salvage(source: Layout) -> Salvage:
    if not source.member.is_dir():
        raise InvalidSnapshot(f"{source.data} is neither a snapshot file nor a data directory: it has no member/")
    if source.has_database and is_etcds(source):
        raise InvalidSnapshot(
            f"{source.data} is a data directory of etcd. Start etcdpy on it, or restore {source.database} with"
            " --skip-hash-check (docs/run/migration.md)"
        )
    try:
        found = salvage(ReadOnlyDisk(), str(source.wal), str(source.snap), StateMachine(Store()).dump())
    except ForeignLog as error:
        raise InvalidSnapshot(f"{error}. {_WAL_ELSEWHERE}") from None
    except CorruptSnapshot as error:
        raise InvalidSnapshot(f"{error}. No intact snapshot matches the start of the WAL. {_UNCHECKED}") from None
    if not found.last_index:
        reason = f"{found.damage[0]}. {_UNCHECKED}" if found.damage else "it has never received its cluster's data"
        raise InvalidSnapshot(f"the member in {source.data} has no state to restore: {reason}")
    return found


def _reported(found: Salvage, progress: Progress) -> Iterator[Entry]:
    done = 0
    for entry in found.entries():
        progress("Replaying the WAL", done, 0)
        done += len(entry.data)
        yield entry


def _damage(found: Salvage) -> Iterator[str]:
    for damage in found.damage[:DAMAGE_LINES]:
        yield f"Damaged: {damage}"
    if len(found.damage) > DAMAGE_LINES:
        yield f"Damaged: {len(found.damage) - DAMAGE_LINES} more places"
    if found.log.torn is not None:
        yield f"Ignored an incomplete last write, as a start does: {found.log.torn}"


def _content(found: Salvage, replayed: Replayed, machine: StateMachine) -> Iterator[str]:
    first, keys, stamp_ns = found.saved.snapshot.index, machine.v3.store.keys, replayed.applier.stamp_ns
    entries = f" and the entries {first + 1} to {found.last_index}" if found.last_index > first else ""
    time = f", as of {datetime.fromtimestamp(stamp_ns // 10**9, UTC):%Y-%m-%dT%H:%M:%SZ}" if stamp_ns else ""
    yield (
        f"Used the snapshot at Raft index {first}{entries}: {len(keys.living)} v3 keys at revision {keys.revision},"
        f" and v2 index {machine.v2.store.index}{time}."
    )
    if (count := len(replayed.membership.members)) > 1:
        yield (
            f"This was one of {count} members, and the others may have later writes. Restore all new members from the"
            " same directory."
        )


def _loss(found: Salvage, source: Layout) -> Iterator[str]:
    last, written = found.last_index, found.written_index
    if written > last:
        more = "" if found.log.is_end_known else ", and any later ones in the damaged or missing part"
        yield f"Left out: the entries {last + 1} to {written} ({written - last} in all){more}."
        if any(isinstance(damage, CorruptSnapshot) for damage in found.damage):
            yield _UNCHECKED
    elif not found.log.is_end_known:
        yield f"Left out: the entries after {last}, if the damaged or missing part had any."
    elif found.damage:
        yield "Left out: nothing. No entry needs the damaged part."
    if not source.segments:
        yield _WAL_ELSEWHERE
