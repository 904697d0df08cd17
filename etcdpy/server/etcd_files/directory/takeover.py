"""Replaces etcd's files by those of a member, so that a crash or a full disk at any moment loses nothing.

1. Prepare. `importing/new` gets the member's files, and `importing/etcd` a second name for each of etcd's files. etcd
   can still run, so an interrupted preparation is thrown away.
2. Commit. One rename replaces etcd's database by a note. From then on, etcd can't start, and `finish` can be repeated.
3. Finish. etcd's files lose their old names, `importing/etcd` gets its final name, and the new files get theirs. The
   log comes last.

Only files move, because each of the directories may be a mount point.
"""

from __future__ import annotations

import itertools
import logging
import os
import shutil
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Final

from cluster.storage.data_dir import DataDir
from cluster.storage.disk import RealDisk, replace_file
from cluster.storage.etcd_programs import NOTE
from etcdpy.base import system
from etcdpy.base.moved import logger_name
from etcdpy.server.etcd_files.directory.files import Layout

log = logging.getLogger(logger_name(__name__))

KEPT: Final = "etcd-before-import"
_WORK: Final = "importing"
_LOG_SUFFIXES: Final = (".wal", ".broken")
_RESERVED: Final = "[01].tmp"
"""The next file of etcd's log, which is still empty."""


def is_committed(layout: Layout) -> bool:
    """Whether an import was interrupted after its commit."""
    return (layout.data / _WORK).is_dir() and layout.has_note


def take_over(layout: Layout, create: Callable[[DataDir], None]) -> None:
    """`create` writes the member's files. Raises OSError and its errors."""
    new, old = _places(layout)
    try:
        with closing(DataDir.open(str(new.data))) as directory:
            create(directory)
        DataDir.open(str(old.data)).close()
        (old.data / "lock").unlink()
        for source, target in _pairs(layout, old):
            _duplicate(source, target)
        _sync(old)
        replace_file(RealDisk(), str(layout.database), NOTE)
    except BaseException:
        if not layout.has_note:
            shutil.rmtree(layout.data / _WORK, ignore_errors=True)
        raise
    _finish(layout)


def recover(layout: Layout) -> None:
    """Finishes an interrupted import, or removes its traces if it was not committed. Raises OSError."""
    if is_committed(layout):
        _finish(layout)
    elif (layout.data / _WORK).is_dir():
        _remove_work(layout)


def _finish(layout: Layout) -> None:
    new, old = _places(layout)
    if old.data.exists():
        _sync(layout)  # the commit
        for original in [*(place for _, place in _pairs(old, layout)), *layout.wal.glob(_RESERVED)]:
            if original != layout.database:
                original.unlink(missing_ok=True)
        _sync(layout)
        names = itertools.chain([KEPT], (f"{KEPT}-{number}" for number in itertools.count(2)))
        kept = next(layout.data / name for name in names if not os.path.lexists(layout.data / name))
        log.info("etcd's files are kept in a folder of their own", extra={"fields": {"folder": str(kept)}})
        old.data.rename(kept)
    for directory in (layout.data, layout.data / _WORK):
        RealDisk().fsync_dir(str(directory))
    for source, target in _pairs(new, layout):
        if not target.exists():
            temporary = target.with_name(f"{target.name}.tmp")
            temporary.unlink(missing_ok=True)
            _duplicate(source, temporary)
            temporary.rename(target)
    _sync(layout)
    _remove_work(layout)


def _places(layout: Layout) -> tuple[Layout, Layout]:
    return Layout.of(str(layout.data / _WORK / "new")), Layout.of(str(layout.data / _WORK / "etcd"))


def _pairs(source: Layout, target: Layout) -> Iterator[tuple[Path, Path]]:
    """Each file of a member, and its place in another layout. A `--wal-dir` may have other files, too."""
    for here, there in ((source.member, target.member), (source.snap, target.snap), (source.wal, target.wal)):
        for path in sorted(here.glob("*")):
            if path.is_file() and (here != source.wal or path.suffix in _LOG_SUFFIXES):
                yield path, there / path.name


def _duplicate(source: Path, target: Path) -> None:
    """A second name needs no space. On another file system, or on one without links, it is a copy."""
    try:
        os.link(source.resolve(), target)
    except OSError:
        with source.open("rb") as old, open(RealDisk().create(str(target)), "wb") as new:
            shutil.copyfileobj(old, new)
            new.flush()
            system.sync(new.fileno())


def _sync(layout: Layout) -> None:
    for directory in (layout.member, layout.snap, layout.wal):
        RealDisk().fsync_dir(str(directory))


def _remove_work(layout: Layout) -> None:
    shutil.rmtree(layout.data / _WORK)
    RealDisk().fsync_dir(str(layout.data))
