"""The v3 API of real clusters: nothing is lost when members die, restart, or come back from a backup."""

from __future__ import annotations

import itertools
import json
import os
import signal
import threading
import time
from collections.abc import Sequence
from contextlib import closing
from http.client import HTTPException
from pathlib import Path
from typing import Any

import pytest

from tests.support import forking
from tests.support.cluster import STEADY, Cluster, Member, eventually
from tests.support.v3 import Refused, call
from tests.support.v3_json import decoded, encoded

LAST = "last"
TTL = 5
EVERYTHING = {"key": "\0", "range_end": "\0"}


def value_of(member: Member, key: str) -> str | None:
    """Read linearizably."""
    pairs = call(member, "kv/range", {"key": key}).get("kvs")
    return str(pairs[0]["value"]) if pairs else None


class Follower(threading.Thread):
    """Watches all keys, and continues at the next member when the connection breaks. `events` has the revision, the key
    and the value of each event. It ends after the key LAST."""

    def __init__(self, members: Sequence[Member]) -> None:
        super().__init__(daemon=True)
        self._members = members
        self.events: list[tuple[int, str, str]] = []

    def run(self) -> None:
        for member in itertools.cycle(self._members):
            try:
                self._read(member)
            except (OSError, HTTPException):
                continue
            if self.events and self.events[-1][1] == LAST:
                return

    def _read(self, member: Member) -> None:
        start = self.events[-1][0] + 1 if self.events else 1
        body = json.dumps({"create_request": {**encoded(EVERYTHING), "start_revision": start}})
        with closing(member.connection()) as connection:
            connection.request("POST", "/v3/watch", body)
            answers = connection.getresponse()
            while line := answers.readline():
                for event in decoded(json.loads(line))["result"].get("events", ()):
                    pair = event["kv"]
                    self.events.append((int(pair["mod_revision"]), pair["key"], pair["value"]))
                    if pair["key"] == LAST:
                        return


def put(members: Sequence[Member], key: str, value: str) -> int:
    """Tries until a member has acknowledged the write. Returns its revision."""

    def write() -> int | None:
        for member in members:
            try:
                return int(call(member, "kv/put", {"key": key, "value": value})["header"]["revision"])
            except (OSError, HTTPException, Refused):
                continue
        return None

    return eventually(write, "acknowledged write")


@pytest.mark.long
def test_watches_are_complete_and_in_order_while_members_die() -> None:
    with Cluster(3) as cluster:
        followers = [Follower([*cluster.members[number:], *cluster.members[:number]]) for number in range(3)]
        for follower in followers:
            follower.start()
        acknowledged = {}
        for number in range(300):
            if number in (100, 200):
                cluster.leader.kill()
            if number in (150, 250):
                cluster.start()
            acknowledged[put(cluster.members, f"k{number % 5}", str(number))] = str(number)
        put(cluster.members, LAST, LAST)
        for follower in followers:
            follower.join(20)
            revisions = [revision for revision, _, _ in follower.events]
            assert revisions == list(range(2, revisions[-1] + 1))
            assert follower.events == followers[0].events
        seen = {revision: value for revision, _, value in followers[0].events}
        assert {revision: seen[revision] for revision in acknowledged} == acknowledged


@pytest.mark.long
def test_a_new_leader_gives_a_lease_its_whole_ttl_and_then_ends_it() -> None:
    with Cluster(3) as cluster:
        one, other = cluster.followers
        long_lease = call(one, "lease/grant", {"TTL": 600})["ID"]

        def seconds_left() -> int:
            return int(call(one, "lease/timetolive", {"ID": long_lease})["TTL"])

        eventually(lambda: seconds_left() <= 596, "used part of the TTL")
        granted = time.monotonic()
        lease = call(one, "lease/grant", {"TTL": TTL})["ID"]
        call(one, "kv/put", {"key": "a", "value": "1", "lease": lease})
        cluster.leader.kill()
        killed = time.monotonic()
        put([one, other], "b", "for the new leader")
        assert seconds_left() >= int(600 - (time.monotonic() - killed)) - 1
        eventually(lambda: value_of_any([one, other], "a") is None, "end of the lease")
        assert time.monotonic() - granted >= TTL - 0.1


def value_of_any(members: Sequence[Member], key: str) -> str | None:
    def read() -> tuple[str | None] | None:
        for member in members:
            try:
                return (value_of(member, key),)
            except (OSError, HTTPException, Refused):
                continue
        return None

    return eventually(read, "answer")[0]


@pytest.mark.long
def test_21671_leases_are_renewed_through_any_member_while_the_leader_changes() -> None:
    with Cluster(3) as cluster:
        members = cluster.followers
        lease = call(members[0], "lease/grant", {"TTL": TTL})["ID"]
        call(members[0], "kv/put", {"key": "a", "value": "1", "lease": lease})
        errors = set[str]()

        def renew_for(seconds: float) -> None:
            ends = time.monotonic() + seconds
            for member in itertools.takewhile(lambda _: time.monotonic() < ends, itertools.cycle(members)):
                try:
                    assert call(member, "lease/keepalive", {"ID": lease})["result"].get("TTL") == str(TTL)
                except Refused as refused:
                    errors.add(str(refused))

        renew_for(0.2)
        cluster.leader.kill()
        renew_for(TTL + 1)
        assert not any("primary lessor" in error for error in errors)
        assert value_of(members[0], "a") == "1"


def test_20418_a_leader_that_was_paused_answers_no_read_with_an_old_value() -> None:
    with Cluster(3) as cluster:
        paused, others = cluster.leader, cluster.followers
        call(paused, "kv/put", {"key": "a", "value": "old"})
        assert paused.pid is not None
        os.kill(paused.pid, signal.SIGSTOP)
        try:
            put(others, "a", "new")
        finally:
            os.kill(paused.pid, signal.SIGCONT)
        for _ in range(20):
            try:
                assert value_of(paused, "a") == "new"
            except Refused:
                continue


def hashes(cluster: Cluster) -> set[tuple[str, str]]:
    """One, if all members have the same state."""
    answers = [call(member, "maintenance/hashkv", {}) for member in cluster.members]
    return {(answer["header"]["revision"], answer["hash"]) for answer in answers}


def fill(member: Member) -> str:
    """Writes something of everything. Returns the id of a lease."""
    lease = str(call(member, "lease/grant", {"TTL": 600})["ID"])
    for number in range(50):
        call(member, "kv/put", {"key": f"k{number % 7}", "value": str(number), "lease": lease if number % 2 else 0})
    call(member, "kv/deleterange", {"key": "k1"})
    call(member, "kv/compaction", {"revision": 20})
    call(member, "auth/role/add", {"name": "app"})
    return lease


@pytest.mark.long
@pytest.mark.parametrize("snapshot_count", [10, 10_000])
def test_members_have_the_same_state_after_a_restart(snapshot_count: int) -> None:
    with Cluster(3, flags=[f"--snapshot-count={snapshot_count}"]) as cluster:
        lease = fill(cluster.members[0])
        before = call(cluster.members[0], "kv/range", EVERYTHING)["kvs"]
        eventually(lambda: len(hashes(cluster)) == 1, "equal members")
        cluster.kill()
        cluster.start()
        eventually(lambda: len(hashes(cluster)) == 1, "equal members")
        for member in cluster.members:
            assert call(member, "kv/range", EVERYTHING)["kvs"] == before
            assert call(member, "auth/role/list", {})["roles"] == ["app"]
            left = call(member, "lease/timetolive", {"ID": lease, "keys": True})
            assert (left["grantedTTL"], len(left["keys"])) == ("600", 3)


def test_a_backup_contains_v3(tmp_path: Path) -> None:
    file = tmp_path / "backup.db"
    with Cluster(1) as cluster:
        lease = fill(cluster.members[0])
        before = call(cluster.members[0], "kv/range", EVERYTHING)
        ctl("--endpoints", cluster.endpoints[0], "snapshot", "save", file)
    assert json.loads(ctl("snapshot", "status", file, "-w", "json"))["totalKey"] == len(before["kvs"])
    with Cluster(1, start=False) as cluster:
        [member] = cluster.members
        initial = ("--initial-cluster", f"{member.name}={member.peer_url}")
        urls = ("--initial-advertise-peer-urls", member.peer_url)
        ctl("snapshot", "restore", file, "--name", member.name, "--data-dir", member.data_dir, *initial, *urls)
        cluster.start()
        after: Any = call(member, "kv/range", EVERYTHING)
        assert after["kvs"] == before["kvs"]
        assert int(after["header"]["revision"]) > int(before["header"]["revision"]) + 1_000_000
        assert 500 < int(call(member, "lease/timetolive", {"ID": lease})["TTL"]) <= 600


def ctl(*words: object) -> str:
    done = forking.run(forking.ETCDPYCTL, *map(str, words))
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_a_learner_votes_only_after_it_is_promoted() -> None:
    with Cluster(2, start=False, flags=["--snapshot-count=5"]) as cluster:
        first, learner = cluster.members
        first.command.append(f"--initial-cluster={first.name}={first.peer_url}")
        learner.command.append("--initial-cluster-state=existing")
        first.start()
        first.wait_until_healthy()
        added = call(first, "cluster/member/add", {"peerURLs": [learner.peer_url], "isLearner": True})["member"]
        assert added["isLearner"]
        with pytest.raises(Refused, match="too many learner"):
            call(first, "cluster/member/add", {"peerURLs": ["http://127.0.0.1:1"], "isLearner": True})
        with pytest.raises(Refused, match="in sync with leader"):
            call(first, "cluster/member/promote", added)
        eventually(lambda: call(first, "kv/put", {"key": "a"}) and "snapshot made" in first.log_text, "snapshot")
        first.restart()
        cluster.start()
        eventually(lambda: all("name" in one for one in call(first, "cluster/member/list", {})["members"]), "names")
        call(first, "kv/put", {"key": "a"})
        assert call(learner, "maintenance/status", {})["isLearner"]

        assert not any("isLearner" in one for one in call(first, "cluster/member/promote", added)["members"])
        eventually(lambda: "isLearner" not in call(learner, "maintenance/status", {}), "promotion")
        call(learner, "kv/put", {"key": "a"})


def test_an_operator_moves_the_leadership_and_changes_members() -> None:
    with Cluster(3, flags=["--strict-reconfig-check=false", STEADY]) as cluster:
        put(cluster.members, "a", "1")
        old, (new, third) = cluster.leader, cluster.followers
        ids = {one: call(one, "maintenance/status", {})["header"]["member_id"] for one in cluster.members}
        call(old, "maintenance/transfer-leadership", {"targetID": ids[new]})
        assert call(old, "maintenance/status", {})["leader"] == ids[new]

        urls = ["http://127.0.0.1:1"]
        members = call(new, "cluster/member/update", {"ID": ids[third], "peerURLs": urls})["members"]
        assert [one["peerURLs"] for one in members if one["ID"] == ids[third]] == [urls]
        members = call(new, "cluster/member/remove", {"ID": ids[third]})["members"]
        assert {one["ID"] for one in members} == {ids[old], ids[new]}

        call(new, "maintenance/defragment", {})
        assert value_of(new, "a") == "1"
