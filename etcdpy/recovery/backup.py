"""Copies the files of a member, which may be running.

The log is copied before the snapshots. So each snapshot that the copied log mentions is there, or the member has
removed it meanwhile: then the copy begins again. The copy is opened once, as a member would do it, which proves that
it is complete. Then it loses the secret that signs the tokens of v3, like every backup."""

from __future__ import annotations

import shutil
from contextlib import suppress
from pathlib import Path
from typing import Final

from cluster.recovery.replay import entries_after
from cluster.storage.data_dir import DataDir
from cluster.storage.disk import RealDisk
from cluster.storage.durable import OpenedStorage, open_storage, storage_exists
from cluster.storage.failures import DataCorrupt
from cluster.storage.syncer import InlineSyncer
from cluster.storage.wal.record import Mark
from cluster.storage.wal.wal import WAL
from etcdpy.base import system
from etcdpy.recovery.restore import LOST_AND_FOUND, remove_all
from etcdpy.server.member.log_secrets import entry_without_secret
from etcdpy.server.member.state_machine import has_secret, without_secret

ATTEMPTS: Final = 5


class CannotBackUp(Exception):
    """Nothing was written. The text is one line for the user."""


def back_up(data_dir: Path, wal_dir: Path | None, backup_dir: Path, backup_wal_dir: Path | None) -> None:
    """A member starts from the copy with `--force-new-cluster`. Raises CannotBackUp, OSError and the storage's
    errors, and then leaves nothing behind."""
    log = wal_dir or data_dir / "member" / "wal"
    if not storage_exists(RealDisk(), str(log)):
        raise CannotBackUp(f"{log} has no log of a member")
    for target in filter(None, (backup_dir, backup_wal_dir)):
        if target.exists() and any(path.name != LOST_AND_FOUND for path in target.iterdir()):
            raise CannotBackUp(f"{target} is not empty; choose a new or empty directory")
    copy = DataDir.open(str(backup_dir), None if backup_wal_dir is None else str(backup_wal_dir))
    try:
        for attempt in range(1, ATTEMPTS + 1):
            try:
                _copy(log, Path(copy.wal_dir), "*.wal")
                _copy(data_dir / "member" / "snap", Path(copy.snap_dir), "*.snap")
                _remove_secret(open_storage(RealDisk(), copy.wal_dir, copy.snap_dir, InlineSyncer()), copy)
                return
            except (FileNotFoundError, DataCorrupt):
                if attempt == ATTEMPTS:
                    raise
    except BaseException:
        for place in (copy.wal_dir, copy.path):
            _delete(Path(place))
        raise
    finally:
        copy.close()


def _delete(place: Path) -> None:
    """Keeps what the file system's repair may have put there."""
    with suppress(OSError):
        remove_all(path for path in place.iterdir() if path.name != LOST_AND_FOUND)
        place.rmdir()


def _copy(source: Path, target: Path, pattern: str) -> None:
    """Copies the matching files, and first deletes those of an earlier attempt."""
    for file in target.glob(pattern):
        file.unlink()
    for file in sorted(source.glob(pattern)):
        shutil.copyfile(file, target / file.name)
        (target / file.name).chmod(0o600)
        with (target / file.name).open("rb+") as copied:
            system.sync(copied.fileno())


def _remove_secret(files: OpenedStorage, copy: DataDir) -> None:
    """Closes the files. If they contain a secret, it replaces them by the newest snapshot and the log after it."""
    storage, saved = files.storage, files.snapshot
    hard_state, first = storage.initial_state()[0], saved.snapshot.index + 1
    entries = list(entries_after(saved, storage, storage.last_index))
    storage.close()
    cleaned = [entry_without_secret(entry) for entry in entries]
    if has_secret(saved.pieces()):
        files.snapshots.write(saved.snapshot, saved.header, without_secret(saved.pieces()))
    elif cleaned == entries:
        return
    files.snapshots.remove([name for name in files.snapshots.names() if name.index != saved.snapshot.index])
    for file in Path(copy.wal_dir).glob("*.wal"):
        file.unlink()
    wal = WAL.create(RealDisk(), copy.wal_dir, files.metadata, next_index=first)
    try:
        wal.write(wal.prepare(None, (), Mark(saved.snapshot.index, saved.snapshot.term, installed=True)), sync=False)
        for entry in cleaned:
            wal.write(wal.prepare(None, [entry]), sync=False)
        wal.write(wal.prepare(hard_state, ()))
    finally:
        wal.close()
