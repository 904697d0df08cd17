"""Reading a saved snapshot."""

from __future__ import annotations

import os
from pathlib import Path
from unittest.mock import Mock

import pytest

from cluster.codec import pack_value
from cluster.storage.disk import RealDisk
from cluster.storage.snapshot_format import SnapshotReader, encoded
from etcdpy.recovery.snapshot_file import InvalidSnapshot, load_for_new_cluster, read_status
from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.v2.store.store import Store
from raft.messages import ConfState, Snapshot
from tests.support.http_fakes import START_NS


def test_a_file_on_a_read_only_disk_can_be_read(
    snapshot: bytes, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "backup.db"
    file.write_bytes(snapshot)
    monkeypatch.setattr(os, "open", opened := Mock(wraps=os.open))
    assert read_status(file).bytes == len(snapshot)
    assert b"a value" in b"".join(load_for_new_cluster(file).dump())
    assert {call.args[1] & os.O_ACCMODE for call in opened.call_args_list} == {os.O_RDONLY}


def test_the_status_has_the_keys_the_index_and_a_hash_of_the_content(snapshot: bytes, tmp_path: Path) -> None:
    (file := tmp_path / "backup.db").write_bytes(snapshot)
    status, reader = read_status(file), SnapshotReader(RealDisk(), str(file))
    machine = StateMachine(Store())
    machine.load(reader.pieces())
    machine.v2.store.set("/a", "another", False, None, False, 0)
    file.write_bytes(b"".join(encoded(reader.snapshot, reader.header, machine.dump())))
    changed = read_status(file)
    assert (changed.keys, changed.revision) == (status.keys, status.revision + 1)
    assert changed.hash != status.hash


@pytest.mark.parametrize("header", [[None, 0], [None], 1])
def test_a_file_with_right_checksums_and_another_content_is_invalid(tmp_path: Path, header: object) -> None:
    file = tmp_path / "backup.db"
    file.write_bytes(b"".join(encoded(Snapshot(1, 1, ConfState()), pack_value(header), [b"other"])))
    for read in (read_status, load_for_new_cluster):
        with pytest.raises(InvalidSnapshot, match=r"backup\.db: damaged snapshot: "):
            read(file)


def test_a_ttl_goes_on_with_the_time_that_was_left_in_the_backup(tmp_path: Path) -> None:
    machine, second, file = StateMachine(Store()), 10**9, tmp_path / "backup.db"
    machine.v2.store.set("/a", "", False, 60 * second, False, START_NS)
    header = pack_value([None, START_NS + 20 * second, "from a newer version"])
    file.write_bytes(b"".join(encoded(Snapshot(1, 1, ConfState()), header, machine.dump())))
    store = load_for_new_cluster(file).v2.store
    store.continue_ttls(2 * START_NS)
    assert store.next_deadline_ns() == 2 * START_NS + 40 * second
