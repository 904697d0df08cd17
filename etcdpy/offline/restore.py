"""Creates the data directory of a member of a new cluster from a snapshot file.

All members of the new cluster restore the same file, on different machines and at different times. Nothing but the file
and the flags that they share affects the state, so it is the same on all of them.

The directory first has a temporary name. So an interrupted restoration never leaves a directory with which a member
would start.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from cluster.bootstrap import InitialCluster, create_first_member
from cluster.storage.data_dir import DataDir
from cluster.storage.disk import RealDisk
from etcdpy.etcd_snapshot.file import Progress
from etcdpy.offline.ownership import hand_over
from etcdpy.offline.snapshot_file import dump_for_new_cluster, no_progress

UNFINISHED: Final = ".restoring"
HIGHEST_REVISION: Final = 1 << 62
"""Leaves room for new revisions in the API's 64 bits."""


class CannotRestore(Exception):
    """Nothing was written. The text is one line for the user."""


def restore(
    file: Path,
    initial: InitialCluster,
    data_dir: Path,
    wal_dir: Path | None = None,
    *,
    verifies: bool = True,
    bump_revision: int = 0,
    progress: Progress = no_progress,
) -> int:
    """Returns the v3 revision of the new cluster. `data_dir` may exist if it is empty, and `wal_dir` may be inside it.
    Without `verifies`, wrong checksums are ignored. Raises CannotRestore, InvalidSnapshot, OSError and the storage's
    errors, and then leaves nothing behind."""
    data_dir = Path(os.path.abspath(data_dir))
    wal_dir = Path(os.path.abspath(wal_dir)) if wal_dir else None
    if wal_dir is not None and data_dir.is_relative_to(wal_dir):
        raise CannotRestore(f"--wal-dir {wal_dir} must not be or contain the data directory")
    has_own_place = wal_dir is not None and not wal_dir.is_relative_to(data_dir)
    places = [wal_dir, data_dir] if wal_dir is not None and has_own_place else [data_dir]
    for place in places:
        if os.path.lexists(place) and not (place == data_dir and _is_empty(place)):
            raise CannotRestore(f"{place} already exists")
    if not 0 <= bump_revision <= HIGHEST_REVISION:
        raise CannotRestore(f"--bump-revision is {bump_revision}, but must be between 0 and {HIGHEST_REVISION}")
    dump = dump_for_new_cluster(file, verifies=verifies, bump_revision=bump_revision, progress=progress)
    with dump as (revision, pieces):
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


def _is_empty(place: Path) -> bool:
    return place.is_dir() and set(os.listdir(place)) <= {UNFINISHED}


@contextmanager
def _unfinished(places: list[Path]) -> Iterator[list[Path]]:
    """Temporary directories, which get their names only at the end. The data directory comes last. If it exists, it
    may be a mount point: then the temporary directory is inside it. What root creates gets the owner of the data
    directory, or of the folder that it is created in."""
    unfinished = [one / UNFINISHED if one.is_dir() else one.with_name(one.name + UNFINISHED) for one in places]
    _remove(unfinished)  # those of an earlier run that was killed
    missing = [parent for place in places for parent in place.parents if not parent.exists()]
    existing = next(folder for folder in (places[-1], *places[-1].parents) if folder.exists())
    renamed = []
    try:
        yield unfinished
        hand_over([*unfinished, *missing], existing)
        for temporary, place in zip(unfinished, places, strict=True):
            for old, new in _renames(temporary, place):
                old.rename(new)
                renamed.append(new)
                RealDisk().fsync_dir(str(new.parent))
    except BaseException:
        _remove([*unfinished, *renamed])
        for parent in missing:
            with suppress(OSError):  # another process may use it meanwhile
                parent.rmdir()
        raise
    _remove(unfinished)


def _renames(temporary: Path, place: Path) -> list[tuple[Path, Path]]:
    if temporary.parent != place:
        return [(temporary, place)]
    folders = sorted(filter(Path.is_dir, temporary.iterdir()), key=lambda folder: folder.name == "member")
    return [(folder, place / folder.name) for folder in folders]


def _remove(directories: Iterable[Path]) -> None:
    for directory in directories:
        shutil.rmtree(directory, ignore_errors=True)
