"""Creates the data directory of a member of a new cluster from a snapshot, an archive or a stopped member's files.

All members of the new cluster restore the same source, on different machines and at different times. Nothing but the
source and the flags that they share affects the state, so it is the same on all of them.

The directory first has a temporary name. So an interrupted restoration never leaves a directory with which a member
would start.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from itertools import product
from pathlib import Path
from typing import Final

from cluster.start.bootstrap import InitialCluster, create_first_member
from cluster.storage.data_dir import DataDir
from cluster.storage.disk import RealDisk
from etcdpy.recovery.archive.folder import is_archive
from etcdpy.recovery.archive.recovery import load_archive
from etcdpy.recovery.data_directory import load_directory
from etcdpy.recovery.history_choice import THE_END, Until
from etcdpy.recovery.ownership import hand_over
from etcdpy.recovery.snapshot_file import dump_for_new_cluster, dump_state, is_from_etcd, no_progress
from etcdpy.server.config.flag_values import DEFAULT_QUOTA_BYTES
from etcdpy.server.etcd_files.directory.files import Layout
from etcdpy.server.etcd_files.snapshot.file import Progress
from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.quota import quota_for
from etcdpy.server.revision_jump import HIGHEST_REVISION
from etcdpy.server.snapshot_rows import collector_off
from etcdpy.server.v3.commands import AlarmKind

UNFINISHED: Final = ".restoring"
LOST_AND_FOUND: Final = "lost+found"
"""A new ext4 volume has this directory, and still counts as empty."""


class CannotRestore(Exception):
    """Nothing was written. The text is one line for the user."""


def restore(
    source: Path,
    initial: InitialCluster,
    data_dir: Path,
    wal_dir: Path | None = None,
    *,
    source_wal_dir: Path | None = None,
    until: Until = THE_END,
    verifies: bool = True,
    bump_revision: int = 0,
    exact_bump: bool = False,
    progress: Progress = no_progress,
    tell: Callable[[str], object] = lambda line: None,
) -> int:
    """Returns the provisional v3 revision. Empty directories may exist, and `wal_dir` may be in `data_dir`.
    Without `verifies`, the wrong checksums of a file are ignored, the damaged parts of a directory are left out, and an
    archive's base may be that of a member that differed. With `exact_bump`, both APIs skip the clock.
    `tell` gets lines for the user. Raises CannotRestore, InvalidSnapshot, OSError and the storage's errors, and then
    leaves nothing behind."""
    data_dir = Path(os.path.abspath(data_dir))
    wal_dir = Path(os.path.abspath(wal_dir)) if wal_dir else None
    if wal_dir is not None and data_dir.is_relative_to(wal_dir):
        raise CannotRestore(f"--wal-dir {wal_dir} must not be or contain the data directory")
    has_own_place = wal_dir is not None and not wal_dir.is_relative_to(data_dir)
    places = [wal_dir, data_dir] if wal_dir is not None and has_own_place else [data_dir]
    for place in places:
        if os.path.lexists(place) and not _is_empty(place):
            raise CannotRestore(f"{place} already exists: restore into a new or empty directory")
    if not 0 <= bump_revision <= HIGHEST_REVISION:
        raise CannotRestore(f"--bump-revision is {bump_revision}, but must be between 0 and {HIGHEST_REVISION}")
    if exact_bump and not bump_revision:
        raise CannotRestore("--exact-bump needs a --bump-revision above 0, and --mark-compacted")
    _validate_source(source, source_wal_dir, places)
    if until != THE_END and not is_archive(source):
        raise CannotRestore(
            f"--history, --until and --until-revision need a folder of `snapshot follow`, which {source} is not"
        )
    with _dump(source, source_wal_dir, until, verifies, bump_revision, exact_bump, progress, tell) as (
        revision,
        pieces,
    ):
        if revision > HIGHEST_REVISION:
            raise CannotRestore(f"the revision would be {revision}, but at most {HIGHEST_REVISION} is allowed")
        with _unfinished(places) as unfinished:
            data = unfinished[-1]
            wal = unfinished[0] if has_own_place else wal_dir and data / wal_dir.relative_to(data_dir)
            directory = DataDir.open(str(data), str(wal) if wal else None)
            try:
                create_first_member(RealDisk(), directory, initial, pieces, restored=True)
            finally:
                directory.close()
    return revision


def _validate_source(source: Path, wal_dir: Path | None, places: list[Path]) -> None:
    if wal_dir is not None and not (source.is_dir() and wal_dir.is_dir()):
        raise CannotRestore(f"--source-wal-dir {wal_dir} and the source {source} must both be directories")
    for read, place in product(filter(None, (source, wal_dir)), places):
        real, temporary = Path(os.path.realpath(read)), Path(os.path.realpath(_temporary(place)))
        if temporary.is_relative_to(real) or real.is_relative_to(temporary):
            raise CannotRestore(f"writing {place} would change the source {read}: choose another directory")


@contextmanager
def _dump(
    source: Path,
    wal_dir: Path | None,
    until: Until,
    verifies: bool,
    bump: int,
    exact: bool,
    progress: Progress,
    tell: Callable[[str], object],
) -> Iterator[tuple[int, Iterator[bytes]]]:
    from_etcd = not source.is_dir() and is_from_etcd(source)

    def tell_obstacles(state: StateMachine, size: int) -> None:
        """What would make the new cluster refuse writes. A restore doesn't know the member's flags."""
        needs = f"this data needs --quota-backend-bytes={quota_for(size)} or more"
        if quota_for(size) > DEFAULT_QUOTA_BYTES:
            tell(f"Warning: the default quota is too small: {needs}.")
        elif from_etcd:
            tell(f"If you set a quota, {needs}.")
        for kind in AlarmKind:
            if any(raised == kind for _, raised in state.v3.alarms):
                tell(f"Warning: the alarm {kind.name} is restored, too. v3 needs `etcdpyctl v3 alarm disarm` to write.")

    if source.is_dir():
        layout = Layout.of(str(source), str(wal_dir) if wal_dir else None)
        with collector_off():
            if is_archive(source):
                state = load_archive(
                    source, until, bump_revision=bump, exact_bump=exact, progress=progress, tell=tell, verifies=verifies
                )
            else:
                state = load_directory(
                    layout, verifies=verifies, bump_revision=bump, exact_bump=exact, progress=progress, tell=tell
                )
            yield dump_state(state, progress)
        tell_obstacles(state, state.used_bytes())
    else:
        with dump_for_new_cluster(
            source, verifies=verifies, bump_revision=bump, exact_bump=exact, progress=progress, on_dumped=tell_obstacles
        ) as dump:
            yield dump


def _temporary(place: Path) -> Path:
    return place / UNFINISHED if place.is_dir() else place.with_name(place.name + UNFINISHED)


def _is_empty(place: Path) -> bool:
    return place.is_dir() and set(os.listdir(place)) <= {UNFINISHED, LOST_AND_FOUND}


@contextmanager
def _unfinished(places: list[Path]) -> Iterator[list[Path]]:
    """Temporary directories, which get their names only at the end. The data directory comes last. If one exists, it
    may be a mount point: then the temporary directory is inside it. What root creates gets the owner of the data
    directory, or of the folder that it is created in."""
    unfinished = [_temporary(place) for place in places]
    remove_all(unfinished)  # those of an earlier run that was killed
    missing = [parent for place in places for parent in place.parents if not parent.exists()]
    existing = next(folder for folder in (places[-1], *places[-1].parents) if folder.exists())
    renamed = []
    try:
        yield unfinished
        hand_over([*unfinished, *missing], existing)
        for temporary, place in zip(unfinished, places, strict=True):
            for old, new in _renames(temporary, place, is_data_dir=place == places[-1]):
                old.rename(new)
                renamed.append(new)
                RealDisk().fsync_dir(str(new.parent))
    except BaseException:
        remove_all([*unfinished, *renamed])
        for parent in missing:
            with suppress(OSError):  # another process may use it meanwhile
                parent.rmdir()
        raise
    remove_all(unfinished)


def _renames(temporary: Path, place: Path, *, is_data_dir: bool) -> list[tuple[Path, Path]]:
    if temporary.parent != place:
        return [(temporary, place)]
    moved = [path for path in temporary.iterdir() if path.is_dir() or not is_data_dir]
    return [(path, place / path.name) for path in sorted(moved, key=lambda path: path.name == "member")]


def remove_all(paths: Iterable[Path]) -> None:
    for path in paths:
        shutil.rmtree(path, ignore_errors=True)
        with suppress(OSError):
            path.unlink()
