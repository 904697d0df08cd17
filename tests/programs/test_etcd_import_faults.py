"""An import is interrupted at each of its system calls, and meets damaged files. The directory is one of real etcd."""

import errno
import hashlib
import itertools
import os
import shutil
import signal
from contextlib import closing, suppress
from unittest.mock import Mock

import pytest

from cluster.storage.disk import RealDisk
from cluster.storage.durable import open_storage
from cluster.storage.failures import DiskFull, StorageFailed
from cluster.storage.syncer import InlineSyncer
from etcdpy.server.config.config import Config, parse
from etcdpy.server.etcd_files.directory.files import CannotImport, Layout
from etcdpy.server.etcd_files.directory.wal import _frames
from etcdpy.server.member.etcd_import import open_data_dir
from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.v2.store.store import Store
from tests.support.etcd_data import Api, etcd, tree

KEYS = 25
NEED_SPACE = ("mkdir", "link", "rename", "pwrite", "fsync", "fdatasync")


@pytest.fixture(autouse=True)
def without_syncs(monkeypatch):
    """They take most of the time, and matter only for a power cut. Each call is still a step that can fail."""
    for name in ("fsync", "fdatasync"):
        monkeypatch.setattr(os, name, lambda handle: None)


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    """The WAL has lost most of its unused space, so that copies are quick."""
    with etcd("3.5.36", start=False) as cluster:
        [member] = cluster.members
        member.command.append("--snapshot-count=10")
        cluster.start()
        for number in range(KEYS):
            Api(member).do("kv/put", key=b"key %d" % number, value=b"v" * 2000)
        member.stop()
        os.truncate(Layout.of(str(member.data_dir)).segments[0], 100_000)
        for reserved in member.data_dir.glob("member/wal/*.tmp"):
            reserved.unlink()
        return shutil.copytree(member.data_dir, tmp_path_factory.mktemp("etcd") / "data")


def copy_of(original, folder, *, has_wal_dir=False):
    shutil.rmtree(folder, ignore_errors=True)
    data = shutil.copytree(original, folder / "data")
    wal = str((data / "member/wal").rename(folder / "wal")) if has_wal_dir else None
    return Config(data_dir=str(data), wal_dir=wal), Layout.of(str(data), wal)


def contents(layout):
    files = [*layout.snap.glob("*.snap"), layout.database, *layout.segments]
    return {file.name: file.is_file() and file.read_bytes() for file in files}


def imported_keys(config):
    with closing(open_data_dir(config)) as directory:
        files = open_storage(RealDisk(), directory.wal_dir, directory.snap_dir, InlineSyncer())
        files.storage.close()
        (state := StateMachine(Store())).load(files.snapshot.pieces())
        return len(state.v3.store.keys.living)


def interrupted(config, step, fault, *, has_links):
    """Imports in a child process, in which the fault begins at this step. Returns whether the step was reached."""
    if pid := os.fork():
        code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        assert code in (0, 1, -signal.SIGKILL), "an unexpected exception"
        return code != 0
    calls, code = itertools.count(), 2

    def faulty(name, real):
        def call(*arguments, **options):
            if next(calls) >= step:
                if fault == "kill":
                    os.kill(os.getpid(), signal.SIGKILL)
                if name in NEED_SPACE:
                    raise OSError(errno.ENOSPC, "No space left on device")
            if name == "link" and not has_links:
                raise OSError(errno.EXDEV, "Invalid cross-device link")
            return real(*arguments, **options)

        return call

    try:
        for name in (*NEED_SPACE, "unlink", "rmdir"):
            setattr(os, name, faulty(name, getattr(os, name)))
        with suppress(OSError, DiskFull, StorageFailed):
            open_data_dir(config)
        code = int(next(calls) > step)
    finally:
        os._exit(code)


@pytest.mark.timeout(300)
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
@pytest.mark.parametrize("fault", ["kill", "full disk"])
@pytest.mark.parametrize("has_wal_dir", [False, True], ids=["links", "wal-dir and copies"])
def test_at_every_step_either_etcd_has_all_its_files_or_it_cannot_start(original, tmp_path, fault, has_wal_dir):
    before, outcomes = contents(Layout.of(str(original))), []
    for step in itertools.count():
        config, layout = copy_of(original, tmp_path / "copy", has_wal_dir=has_wal_dir)
        if not interrupted(config, step, fault, has_links=not has_wal_dir):
            break
        outcomes.append(layout.has_note)
        assert layout.has_note or contents(layout) == before, step
        assert imported_keys(config) == KEYS, step
        assert contents(Layout.of(str(layout.data / "etcd-before-import"))) == before, step
        assert sorted(os.listdir(layout.data)) == ["etcd-before-import", "lock", "member"], step
    assert outcomes == sorted(outcomes)
    assert min(outcomes.count(False), outcomes.count(True)) > 10


def test_a_second_import_keeps_the_files_of_the_first(original, tmp_path):
    config, layout = copy_of(original, tmp_path)
    imported_keys(config)
    shutil.rmtree(layout.member)
    shutil.copytree(original / "member", layout.member)
    assert imported_keys(config) == KEYS
    assert len(list(layout.data.glob("etcd-before-import*/member/snap/db"))) == 2


def overwrite(path, offset, data):
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(data)


def end_of_log(layout):
    return -(-len(layout.segments[0].read_bytes().rstrip(b"\0")) // 8) * 8


def start_of_frame(layout, number):
    return [start - 8 for start, _ in _frames(layout.segments[0].read_bytes())][number]


DAMAGE = {
    "a length of zero": lambda layout: overwrite(layout.segments[0], start_of_frame(layout, -4), bytes(8)),
    "a byte in the log": lambda layout: overwrite(layout.segments[0], 20_000, b"?"),
    "a sector of the log": lambda layout: overwrite(layout.segments[0], 20_480, bytes(512)),
    "zeros in the middle of the log": lambda layout: overwrite(layout.segments[0], 16_384, bytes(8192)),
    "the first length": lambda layout: overwrite(layout.segments[0], 0, b"\xff" * 8),
    "a truncated database": lambda layout: os.truncate(layout.database, 9000),
    "no database": lambda layout: layout.database.unlink(),
    "no log": lambda layout: layout.segments[0].unlink(),
}


@pytest.mark.parametrize("damage", DAMAGE)
def test_damage_is_refused_and_nothing_changes(original, tmp_path, damage):
    config, layout = copy_of(original, tmp_path)
    DAMAGE[damage](layout)
    before = tree(layout.data)
    with pytest.raises(CannotImport, match="--wal-dir"):
        open_data_dir(config)
    assert tree(layout.data) == before


HARMLESS = {
    "a torn write": lambda layout: overwrite(layout.segments[0], end_of_log(layout), b"\0\x10" + bytes(6) + b"\x08\2"),
    "a damaged snapshot": lambda layout: overwrite(max(layout.snap.glob("*.snap")), 50, b"??"),
}


@pytest.mark.parametrize("damage", HARMLESS)
def test_what_etcd_repairs_is_imported(original, tmp_path, damage):
    config, layout = copy_of(original, tmp_path)
    HARMLESS[damage](layout)
    assert imported_keys(config) == KEYS


def test_a_log_that_ends_before_the_database_is_reported(original, tmp_path, caplog):
    config, layout = copy_of(original, tmp_path)
    os.truncate(layout.segments[0], start_of_frame(layout, -4))
    assert imported_keys(config) == KEYS
    assert "WAL ends before its database" in caplog.text


def test_the_hash_of_a_saved_snapshot_is_checked(original, tmp_path):
    config, layout = parse([f"--data-dir={tmp_path}"], {}), Layout.of(str(tmp_path))
    pages = Layout.of(str(original)).database.read_bytes()
    layout.snap.mkdir(parents=True)
    layout.database.write_bytes(pages.replace(b"v" * 2000, b"w" * 2000) + hashlib.sha256(pages).digest())
    with pytest.raises(CannotImport, match="checksum mismatch"):
        open_data_dir(config)
    layout.database.write_bytes(pages + hashlib.sha256(pages).digest())
    assert imported_keys(config) == KEYS


def test_a_follower_that_has_not_yet_renamed_the_database_it_received(original, tmp_path):
    config, layout = copy_of(original, tmp_path)
    index = max(layout.snap.glob("*.snap")).stem.partition("-")[2]
    pages = layout.database.read_bytes()
    layout.database.write_bytes(pages.replace(b"consistent_index", b"consistent_indey"))  # so it is at index 0
    with pytest.raises(CannotImport, match="the database ends at index 0"):
        open_data_dir(config)
    (layout.snap / f"{index}.snap.db").write_bytes(pages)
    assert imported_keys(config) == KEYS


def test_the_file_that_etcd_has_reserved_for_its_log_is_not_kept(original, tmp_path):
    """It has 64 MB of zeros, which a --wal-dir on another file system would need in the data directory."""
    config, layout = copy_of(original, tmp_path, has_wal_dir=True)
    (layout.wal / "1.tmp").write_bytes(bytes(100))
    assert imported_keys(config) == KEYS
    assert not list(tmp_path.rglob("*.tmp"))


def test_a_full_disk_is_explained(original, tmp_path, monkeypatch):
    config, layout = copy_of(original, tmp_path)
    monkeypatch.setattr(os, "pwrite", Mock(side_effect=OSError(errno.ENOSPC, "No space left on device")))
    with pytest.raises(OSError, match=f"import in {layout.data} .*No space left.* start etcdpy again"):
        open_data_dir(config)
