"""Release 0.4.0 could restore members of one cluster from different backups. The upgrade brings that to light."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.faults.test_rebuild import ids_by_name, rebuild
from tests.faults.test_rolling_upgrade import ROOT, compared_at, previous, use
from tests.support.cluster import Cluster, Member, eventually
from tests.support.v3 import Refused, call

__all__ = ["previous"]

STRICT = "--feature-gates=InitialCorruptCheck=true"


@pytest.fixture
def release() -> str:
    return "0.4.0"


@pytest.fixture
def upgraded(previous: Path) -> Iterator[Cluster]:
    """The first member has a newer backup than the others."""

    def old_ctl(*arguments: str) -> None:
        command = [sys.executable, "-m", "etcdpy.cli", *arguments]
        subprocess.run(command, cwd=previous, env={**os.environ, "PYTHONPATH": str(previous)}, check=True)

    with Cluster(1, start=False) as source:
        use(source.members[0], previous)
        source.start()
        for name in ("old", "new"):
            call(source.leader, "kv/put", {"key": "a", "value": name})
            old_ctl(f"--endpoints={source.leader.endpoint}", "snapshot", "save", name)
    with Cluster(start=False) as cluster:
        for member, name in zip(cluster.members, ("new", "old", "old"), strict=True):
            flags = [flag for flag in member.command if flag.startswith(("--name", "--data-dir", "--initial-"))]
            old_ctl("snapshot", "restore", name, *flags)
            use(member, previous)
        cluster.start()
        for member in cluster.members:
            cluster.start()
            assert alarms(member) == []
            member.stop()
            use(member, ROOT)
            member.start()
        yield cluster


def alarms(member: Member) -> list[dict[str, str]]:
    return call(member, "maintenance/alarm", {}).get("alarms", [])


def test_the_member_is_named_and_can_be_rebuilt(upgraded: Cluster) -> None:
    victim, *others = upgraded.members
    alarm = {"memberID": str(int(ids_by_name(others[0])[victim.name], 16)), "alarm": "CORRUPT"}
    assert eventually(lambda: alarms(others[0]), "alarm") == [alarm]
    assert re.search(f"data differs.*name={victim.name}.*v3 keys", "".join(one.log_text for one in upgraded.members))
    assert others[0].request("GET", "/health").json["reason"] == "ALARM CORRUPT"
    with pytest.raises(Refused, match="corrupt cluster"):
        call(others[0], "kv/put", {"key": "b"})

    victim.stop()
    victim.command.append(STRICT)
    victim.start()
    assert victim.wait() == 1
    last_run = victim.log_text.partition("starting initial corruption check")[2]
    assert "found data inconsistency with peers" in last_run
    assert "listening for clients" not in last_run

    done = rebuild(victim, others)
    assert done.returncode == 0, done.stderr
    call(others[0], "maintenance/alarm", {"action": "DEACTIVATE", **alarm})
    upgraded.start()
    eventually(lambda: compared_at(victim), "comparison")
    assert call(victim, "kv/range", {"key": "a", "serializable": True})["kvs"][0]["value"] == "old"
    assert alarms(others[0]) == []
    call(others[0], "kv/put", {"key": "b"})


@pytest.mark.parametrize("tls", [False, True])
def test_the_initial_check_comes_before_clients_but_needs_no_peer(tls: bool) -> None:
    with Cluster(flags=[STRICT], tls=tls) as cluster:
        member = cluster.followers[0]
        eventually(lambda: compared_at(member), "comparison")
        member.restart()
        last_run = member.log_text.rpartition("starting initial corruption check")[2]
        assert last_run.index("initial corruption checking passed") < last_run.index("listening for clients")
        cluster.kill()
        member.start()
        eventually(lambda: member.ask("/version"), "open port")
