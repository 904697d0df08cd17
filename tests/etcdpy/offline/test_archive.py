"""Archives that are written without a cluster."""

from __future__ import annotations

import json
import random
import shutil
import subprocess
import sys
import time
from pathlib import Path

import pytest

from cluster.bootstrap import InitialCluster
from cluster.codec import Kind, Payload, pack_payload, pack_value, with_prefix
from cluster.committed_log import Cursor
from cluster.members.membership import Membership
from cluster.state_machine import Position
from cluster.storage.snapshot_format import encoded
from etcdpy.member.log_feed import Head
from etcdpy.member.state_machine import StateMachine
from etcdpy.moments import SECOND, parse
from etcdpy.offline.archive.changes import list_changes
from etcdpy.offline.archive.feed import Batch
from etcdpy.offline.archive.folder import Survey, log_files
from etcdpy.offline.archive.recovery import Until, load_archive
from etcdpy.offline.archive.retention import prune
from etcdpy.offline.archive.segments import Point
from etcdpy.offline.archive.wall_clock import WallClock
from etcdpy.offline.archive.writer import Writer, create_segment
from etcdpy.offline.restore import restore
from etcdpy.offline.snapshot_file import InvalidSnapshot, no_progress
from etcdpy.v2.commands import Delete, Set, Sync
from etcdpy.v2.store.store import Store
from etcdpy.v3.commands import (
    Admitted,
    Alarm,
    AlarmKind,
    Compact,
    DeleteRange,
    LeaseExpire,
    LeaseGrant,
    LeaseRenew,
    LeaseRevoke,
    Put,
)
from raft.messages import ConfState, Entry, EntryType, Snapshot

AHEAD = 10**9
"""Seconds by which cluster time is ahead of the wall clock."""


class Timeline:
    """Entry N is from second N, and a file has three entries. `states` has the keys of each revision."""

    def __init__(self, folder, second=1):
        self.path = folder / f"{second:06}-19700101T0000{second:02}Z"
        self.path.mkdir()
        self.machine, self.second, self.states = StateMachine(Store()), second, {1: {}}
        self.base()
        self.writer = Writer(create_segment(self.path, 1, self.point), 3 * SECOND)

    @property
    def point(self):
        cursor = Cursor(1, self.second, 1, (self.second + AHEAD) * 10**9)
        return Point(cursor, self.second * SECOND, self.machine.v3.store.revision, -AHEAD * SECOND)

    def base(self):
        cursor, path = self.point.cursor, self.path / f"{self.second}.base"
        head = Head(self.point.revision, self.second, 1, 0, 0)
        header = pack_value([Membership(1).pack(), cursor.stamp_ns, "0.4.0", cursor, head])
        path.write_bytes(b"".join(encoded(Snapshot(self.second, 1, ConfState()), header, self.machine.dump())))
        return path

    def add(self, *commands):
        self.second += 1
        for command in commands:
            self.machine.apply([command], Position(self.second, 1, (self.second + AHEAD) * 10**9))
            self.states[self.point.revision] = pairs(self.machine)
        data = with_prefix((self.second + AHEAD) * 10**9, pack_payload(Payload(Kind.COMMANDS, 1, commands)))
        self.writer.append(self.point, [(self.point.time, 1, EntryType.NORMAL, data)])

    def fill(self, count):
        for _ in range(count):
            self.add(Put(b"second", b"%d" % (self.second + 1)))
        return self


def pairs(machine):
    return {record.key: record.value for record in machine.v3.store.keys.living.values()}


def restored(folder, **until):
    return load_archive(folder, Until(**until), bump_revision=0, progress=no_progress, tell=str)


def second_of(folder, **until):
    return int(pairs(restored(folder, **until))[b"second"])


def flip(path, offset):
    data = bytearray(path.read_bytes())
    data[offset] ^= 1
    path.write_bytes(data)


@pytest.mark.parametrize("seed", range(3))
def test_each_revision_and_each_kept_time_can_be_restored(tmp_path, seed):
    draw, timeline, by_time = random.Random(seed), Timeline(tmp_path), {}
    for _ in range(12):
        key, compact = b"%d" % draw.randrange(4), Compact(timeline.point.revision)
        timeline.add(*draw.choices([Put(key, draw.randbytes(2)), DeleteRange(key, b"3"), compact], k=3))
        by_time[timeline.point.time] = pairs(timeline.machine)
        if draw.random() < 0.3:
            timeline.base()
    assert {one: pairs(restored(tmp_path, revision=one)) for one in timeline.states} == timeline.states
    for moment, expected in by_time.items():
        prune(Survey(tmp_path, verifies=False), moment)
        assert pairs(restored(tmp_path, time=moment)) == expected
    assert len(list(tmp_path.rglob("*.base"))) <= 2


def test_leases_that_expire_together_have_their_own_revisions(tmp_path):
    timeline = Timeline(tmp_path)
    timeline.add(LeaseGrant(1, 1), LeaseGrant(2, 1), Put(b"a", lease=1), Put(b"b", lease=2))
    timeline.add(LeaseExpire([1, 2]))
    assert [len(pairs(restored(tmp_path, revision=one))) for one in (3, 4, 5)] == [2, 1, 0]
    assert restored(tmp_path, time=2_250_000).v3.store.keys.leases.get(1).deadline_ns == 750_000_000


def test_a_restore_names_the_alarm_that_the_new_cluster_begins_with(tmp_path):
    def warnings(source, **until):
        lines, initial = [], InitialCluster("m1", {"m1": ("http://127.0.0.1:1",)}, "token")
        restore(source, initial, tmp_path / "new", until=Until(**until), tell=lines.append)
        shutil.rmtree(tmp_path / "new")
        return [line for line in lines if "alarm NOSPACE" in line and "v3 alarm disarm" in line]

    (folder := tmp_path / "backup").mkdir()
    timeline = Timeline(folder).fill(1)
    timeline.add(Alarm(True, 7, AlarmKind.NOSPACE), Alarm(True, 8, AlarmKind.NOSPACE))
    assert warnings(folder, time=2 * SECOND) == []
    assert len(warnings(folder)) == len(warnings(timeline.base())) == 1


def test_the_log_has_effects_and_the_directories_above_a_prefix(tmp_path):
    timeline, found = Timeline(tmp_path), []
    timeline.add(Put(b"/a/b/1"), Put(b"/a/c"), *(Set(f"/a/b/{n}", "", False, 1, False) for n in range(1001)))
    timeline.add(Sync(), Put(b"/a/b/refused", lease=9), DeleteRange(b"/", b"0"), Delete("/a", True, True))
    list_changes(Survey(tmp_path, verifies=True).spans[0], b"/a/b/", 3 * SECOND, found.append, no_progress)
    assert [change.action for change in found[:-2]] == ["expire"] * 1001
    assert [change[1:5] for change in found[-2:]] == [(4, "delete", b"/a/b/1", "v3"), (2003, "delete", b"/a", "v2")]


def test_the_log_tells_an_expiry_from_a_revocation_and_a_deletion(tmp_path):
    timeline = Timeline(tmp_path)
    timeline.add(*(one for id in range(1, 6) for one in (LeaseGrant(id, 1), Put(b"/%d" % id, lease=id))))
    timeline.add(
        LeaseGrant(6, 0), LeaseRevoke(6), Set("/ttl", "", False, 1, False), Set("/v2", "", False, 10**10, False)
    )
    timeline.add(
        *(LeaseRenew([3]), LeaseExpire([1, 3, 9, 2]), DeleteRange(b"/3"), Admitted(None, LeaseRevoke(4))),
        *(LeaseRevoke(4), Put(b"/new"), LeaseRevoke(5), Sync(), Delete("/v2", False, False)),
    )
    expected = [
        *("delete /1 expiry", "delete /2 expiry", "delete /3 request", "delete /4 revocation", "put /new request"),
        *("delete /5 revocation", "expire /ttl expiry", "delete /v2 request"),
    ]

    def lines(*flags):
        command = [sys.executable, "-m", "etcdpy.cli", "snapshot", "log", str(tmp_path), *flags]
        return subprocess.run(command, capture_output=True, text=True, check=True).stdout.splitlines()[7:]

    changes = [json.loads(line) for line in lines("-w", "json")]
    assert [" ".join((one["action"], one["key"], one["cause"])) for one in changes] == expected
    assert list(changes[0]) == ["time", "revision", "action", "key", "api", "cause"]
    assert [" ".join(line.split()[3:]).replace("cause=", "") for line in lines()] == expected


def test_each_damaged_or_missing_byte_of_a_finished_file_is_found(tmp_path):
    [file] = log_files(Timeline(tmp_path).fill(3).path)
    whole = file.read_bytes()
    for offset in range(0, len(whole), 5):
        for rest in (b"", bytes([whole[offset] ^ 1]) + whole[offset + 1 :]):
            file.write_bytes(whole[:offset] + rest)
            assert file.name in Survey(tmp_path, verifies=True).damage[0]
    file.write_bytes(whole.replace(b"archive 1", b"archive 2"))
    with pytest.raises(InvalidSnapshot, match="format version 2"):
        restored(tmp_path)


@pytest.mark.parametrize("harm", [Path.unlink, lambda path: flip(path, 150)])
def test_a_restore_needs_only_its_own_files_and_never_ends_early(tmp_path, harm):
    timeline = Timeline(tmp_path).fill(7)
    base = timeline.base()
    flip(base, -1)
    assert second_of(tmp_path) == 8
    harm(log_files(timeline.path)[1])
    with pytest.raises(InvalidSnapshot, match="--until 1970-01-01T00:00:04"):
        restored(tmp_path)
    flip(base, -1)
    assert (second_of(tmp_path, time=4 * SECOND), second_of(tmp_path)) == (4, 8)
    with pytest.raises(InvalidSnapshot, match=r"nearest.* 4 and 8"):
        restored(tmp_path, revision=6)


@pytest.mark.parametrize("rest", [b"", bytes(200)])
def test_a_torn_write_is_dropped_and_an_old_copy_of_the_open_file_is_ignored(tmp_path, rest):
    timeline = Timeline(tmp_path).fill(2)
    [file] = log_files(timeline.path)
    file.write_bytes(torn := file.read_bytes()[:-9] + rest)
    assert second_of(tmp_path) == 2
    timeline.writer, timeline.second = Writer(file, 3 * SECOND), 2
    timeline.fill(3)
    file.write_bytes(torn)
    assert (second_of(tmp_path), Survey(tmp_path, verifies=True).damage) == (5, [])


def test_a_new_history_neither_hides_nor_displaces_the_old_one(tmp_path):
    old, new = Timeline(tmp_path).fill(2), Timeline(tmp_path, 50).fill(2)
    with pytest.raises(InvalidSnapshot, match=f"several histories.*{old.path}, {new.path}"):
        restored(tmp_path, revision=2)
    prune(Survey(tmp_path, verifies=False), 40 * SECOND)
    assert (second_of(old.path, revision=2), second_of(new.path, revision=2)) == (2, 51)
    prune(Survey(tmp_path, verifies=False), 99 * SECOND)
    assert (old.path.exists(), second_of(tmp_path)) == (False, 52)


def test_a_subfolder_does_not_repeat_the_revisions_of_an_earlier_restore(tmp_path, monkeypatch):
    old, new = Timeline(tmp_path).fill(2), Timeline(tmp_path, 50)
    new.machine = first = restored(old.path)
    new.fill(2)
    monkeypatch.chdir(old.path)
    for folder in (tmp_path, old.path, Path()):
        again = restored(folder, time=old.point.time)
        assert again.v3.store.revision > first.v3.store.revision
        assert again.v2.store.index > first.v2.store.index
    assert second_of(shutil.copytree(old.path, tmp_path / "alone" / old.path.name)) == 3


def test_a_copy_without_the_newest_log_does_not_pass_an_old_history_off_as_the_end(tmp_path):
    old, new = Timeline(tmp_path).fill(2), Timeline(tmp_path, 50).fill(2)
    for file in log_files(new.path):
        file.unlink()
    with pytest.raises(InvalidSnapshot, match=f"the end of the backup is lost.*{new.path}"):
        restored(tmp_path)
    prune(Survey(tmp_path, verifies=False), 99 * SECOND)
    assert second_of(tmp_path, time=old.point.time) == 3


def test_a_recorded_archive_of_format_1_stays_readable(tmp_path):
    shutil.unpack_archive(Path(__file__).parents[2] / "fixtures" / "archive-1.zip", tmp_path)
    state = restored(tmp_path / "backup", revision=3)
    assert pairs(state) == {b"base": b"1", b"leased": b"2"}
    assert state.v2.store.get("/v2", False, False, 0).node.value == "3"
    assert pairs(restored(tmp_path / "backup")) == {b"leased": b"2"}


def test_missed_entries_get_the_offset_of_their_term_even_if_the_members_clock_is_wrong():
    def entry(term, stamp):
        return Entry(index=0, term=term, type=EntryType.NORMAL, data=with_prefix(stamp * 1000, b"x"))

    before, head = Point(Cursor(1, 1, 1, 0), 110, 1, 100), Head(4, 4, 2, 50_000, 10**18)
    batch = Batch(Cursor(1, 4, 2, 0), head, [entry(1, 5), entry(1, 20), entry(2, 40)], 949, 950)
    point, rows = WallClock().date(batch, before)
    assert ([row[0] for row in rows], point[1:]) == ([111, 120, 940], (949, 4, 900))


@pytest.fixture
def in_berlin():
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        time.tzset()
        yield
    time.tzset()


def test_spellings_of_a_time(in_berlin):
    moment = 1798380187 * SECOND
    spellings = [
        "2026-12-27T14:03:07Z",
        "2026-12-27t14:03:07.000000000z",
        "2026-12-27 15:03:07",
        "2026-12-27 14:03:07 UTC",
        "2026-12-27T09:03:07-05:00",
        "2026-12-27 15:03:07 +0100 CET",
        "20261227T140307Z",
        "1798380187",
        "@1798380187.0",
        "15:03:07",
        "Sun, 27 Dec 2026 14:03:07 GMT",
        "Sun Dec 27 14:03:07 UTC 2026",
        "Sun 2026-12-27 15:03:07 CET",
        "Sun Dec 27 03:03:07 PM CET 2026",
        "Sun 27 Dec 2026 02:03:07 PM UTC",
        "Sun 27 Dec 15:03:07 CET 2026",
        "Sun Dec 27 17:03:07 +03 2026",
        "Sun Dec 27 14:03:07 2026 +0000",
        "Sun Dec 27 2026 15:03:07 GMT+0100",
        "December 27, 2026, 3:03:07 PM",
        "Dec 27 15:03:07.000000",
        "2026-12-27 9:03:07-05",
        "1798380187000",
        "now-90m",
        "2026/12/27 15:03:07",
        "today 14:03:07Z",
        "1h30m ago",
        "90 minutes ago",
        "-90m",
        "0.0625 days ago",
    ]
    assert [text for text in spellings if parse(text, moment + 5400 * SECOND) != moment] == []
    for text, hours in {"yesterday 15:03:07": 24, "an hour ago": 1, "1 week ago": 168, "Dec 27 15:03:07": 200}.items():
        assert parse(text, moment + hours * 3600 * SECOND) == moment
    midnight = parse("2026-12-27", moment)
    assert [parse(text, moment) - midnight for text in ("today", "12:00 AM", "12:00 PM")] == [0, 0, 43200 * SECOND]
    assert parse("2026-10-25 02:30 CET", moment) - parse("2026-10-25 02:30 CEST", moment) == 3600 * SECOND


@pytest.mark.parametrize(
    "text",
    [
        *("", "4711", "soon", "2026-13-01", "14:03 PST", "14:03 PM", "9" * 30 + "h ago"),
        *("2026-10-25 02:30", "2026-12-27+01:00", "202612", "01/02/2026 14:03", "14:03 UTC+1"),
    ],
)
def test_an_invalid_or_ambiguous_time_is_refused(in_berlin, text):
    with pytest.raises(ValueError, match="such as"):
        parse(text, 1798380187 * SECOND)


@pytest.mark.parametrize("text", ["2026-07-27 14:03 CET", "Sun Dec 27 14:03:07 CEST 2026"])
def test_a_zone_of_the_other_season_is_not_ignored(in_berlin, text):
    with pytest.raises(ValueError, match="add its offset"):
        parse(text, 1798380187 * SECOND)
