"""Data directories of every format version are read, and damaged ones refused with file and offset."""

from __future__ import annotations

import asyncio
import json
import os
import random
import shutil
import tarfile
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from cluster.applier import Applier
from cluster.codec import pack_commands, pack_value, with_prefix
from cluster.members.cluster_version import ClusterVersion
from cluster.members.membership import Membership
from cluster.proposals import Proposals
from cluster.storage.disk import RealDisk
from cluster.storage.durable import DurableStorage, open_storage
from cluster.storage.failures import DataCorrupt
from cluster.storage.syncer import WorkerThread
from cluster.storage.wal.segment import room_beyond
from etcdpy import __version__
from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.v2.store.store import Store
from raft.messages import ConfState, Entry, EntryType, HardState
from tests.faults.make_data_dir import segments, state
from tests.support.cluster import Cluster, Member

FIXTURES = sorted((Path(__file__).parents[1] / "fixtures").glob("data-v*.tar.xz"))
SAMPLES = 50
ALL = 1 << 62


def extract(archive: Path, data_dir: Path) -> Path:
    with tarfile.open(archive) as files:
        files.extraction_filter = lambda member, _: member  # newer Pythons want one, older ones have no argument for it
        files.extractall(data_dir)
    return data_dir / "member"


@pytest.fixture
def member() -> Iterator[Member]:
    with Cluster(1, start=False) as cluster:
        extract(FIXTURES[-1], cluster.members[0].data_dir)
        yield cluster.members[0]


@pytest.mark.parametrize("archive", FIXTURES, ids=lambda path: path.name)
def test_a_data_directory_of_each_version_is_read(archive: Path) -> None:
    with Cluster(1, flags=["--name=m0"], start=False) as cluster:
        extract(archive, cluster.members[0].data_dir)
        cluster.start()
        recorded = json.loads(archive.with_name(archive.name.replace(".tar.xz", ".json")).read_text())
        assert state(cluster.members[0]) == recorded
        assert cluster.members[0].put("/new", value="x").status == 201
        cluster.kill()
        cluster.start()
        assert cluster.members[0].get("/new").node["value"] == "x"


def test_a_data_directory_of_version_1_exists() -> None:
    assert FIXTURES[0].name == "data-v1.tar.xz"


def read_state(data: Path) -> bytes:
    """What a start makes of the files. Raises DataCorrupt."""
    opened = open_storage(RealDisk(), str(data / "wal"), str(data / "snap"), WorkerThread())
    state_machine = StateMachine(Store())
    applier = Applier(
        state_machine,
        Membership(opened.metadata.cluster_id),
        Proposals(),
        lambda change: ConfState(),
        lambda snapshot: opened.snapshot,
        ClusterVersion(__version__),
    )
    storage = opened.storage
    applier.restore(opened.snapshot.snapshot)
    if storage.last_index >= storage.first_index:
        applier.apply(storage.entries(storage.first_index, storage.last_index + 1, ALL))
    storage.close()
    return b"".join(state_machine.dump())


@pytest.fixture
def damaged() -> Iterator[Damaged]:
    """In memory, if that can be had: thousands of syncs are no part of what is tested."""
    memory = "/dev/shm" if os.access("/dev/shm", os.W_OK) else None
    with tempfile.TemporaryDirectory(dir=memory) as directory:
        yield Damaged(Path(directory))


class Damaged:
    """A small data directory that can be damaged again and again."""

    def __init__(self, tmp_path: Path) -> None:
        self._source = extract(FIXTURES[-1], tmp_path / "source")
        self._copy = tmp_path / "copy"
        for segment in self._source.glob("wal/*.wal"):
            used = segment.read_bytes().rstrip(b"\0")
            segment.write_bytes(used.ljust(room_beyond(len(used)), b"\0"))
        self.state = self._read({})

    @property
    def files(self) -> dict[str, bytes]:
        found = sorted([*self._source.glob("wal/*.wal"), *self._source.glob("snap/*.snap")])
        return {str(path.relative_to(self._source)): path.read_bytes() for path in found}

    def is_harmless_or_refused(self, name: str, data: bytes) -> bool:
        """True if it is refused."""
        try:
            found: bytes | DataCorrupt = self._read({name: data})
        except DataCorrupt as refused:
            found = refused
        if isinstance(found, bytes):
            assert found == self.state
            return False
        assert Path(found.file).exists()
        assert 0 <= found.offset <= len(self.files[name])
        assert f"{found.file}: offset {found.offset}" in str(found)
        return True

    def _read(self, changed: dict[str, bytes]) -> bytes:
        shutil.rmtree(self._copy, ignore_errors=True)
        shutil.copytree(self._source, self._copy)
        for name, data in changed.items():
            (self._copy / name).write_bytes(data)
        return read_state(self._copy)


def test_any_changed_bit_is_detected_or_harmless(damaged: Damaged) -> None:
    draw, refused = random.Random(1), 0
    for name, data in damaged.files.items():
        used = len(data.rstrip(b"\0"))
        for offset in sorted(draw.sample(range(used), min(used, SAMPLES))):
            flipped = bytes([data[offset] ^ 1 << draw.randrange(8)])
            refused += damaged.is_harmless_or_refused(name, data[:offset] + flipped + data[offset + 1 :])
    assert refused > 3, "most of a log of small records is zeros between them"


def test_any_shortened_file_is_detected_or_harmless(damaged: Damaged) -> None:
    draw, refused = random.Random(2), 0
    for name, data in damaged.files.items():
        used = len(data.rstrip(b"\0"))
        for size in sorted({0, *draw.sample(range(used), min(used, SAMPLES)), used, len(data) - 1}):
            refused += damaged.is_harmless_or_refused(name, data[:size])
    assert refused > SAMPLES / 2


def test_every_offset_of_the_smallest_file_is_checked(damaged: Damaged) -> None:
    name, data = min(damaged.files.items(), key=lambda item: len(item[1]))
    for offset in range(len(data)):
        rest = bytes([data[offset] ^ 0x10]) + data[offset + 1 :] if offset % 2 else b""
        damaged.is_harmless_or_refused(name, data[:offset] + rest)


@pytest.mark.parametrize("damage", ["flip", "cut"])
def test_a_member_with_a_damaged_log_reports_the_file_and_offset(member: Member, damage: str) -> None:
    segment = segments(member)[-1]
    data = segment.read_bytes()
    middle = len(data.rstrip(b"\0")) // 2
    rest = bytes([data[middle] ^ 1]) + data[middle + 1 :] if damage == "flip" else b""
    segment.write_bytes(data[:middle] + rest)
    member.start()
    assert member.wait() == 1
    last = member.log_text.splitlines()[-1]
    assert f"{segment}: offset " in last
    assert segment.read_bytes() == data[:middle] + rest, "what is refused is left as it is"
    segment.write_bytes(data)
    member.restart()


def test_a_member_stops_at_a_command_of_a_newer_release_and_names_both_versions(member: Member) -> None:
    data = member.data_dir / "member"
    storage = open_storage(RealDisk(), str(data / "wal"), str(data / "snap"), WorkerThread()).storage
    hard_state, last = storage.initial_state()[0], storage.last_index + 1
    command = pack_commands(1, [pack_value(["/k", 99])])
    entry = Entry(hard_state.term, last, EntryType.NORMAL, with_prefix(0, command))
    asyncio.run(save(storage, hard_state._replace(commit=last), entry))
    member.start()
    assert member.wait() == 1
    assert f"unknown command 99 in the log: this program has version {__version__}" in member.log_text
    assert "the cluster has version 0.1.0" in member.log_text


async def save(storage: DurableStorage, hard_state: HardState, entry: Entry) -> None:
    await storage.save(hard_state, [entry], None, must_sync=True)
    storage.close()
