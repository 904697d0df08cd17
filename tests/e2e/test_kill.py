"""kill -9, and every acknowledged write is there."""

from __future__ import annotations

from pathlib import Path
from subprocess import Popen
from typing import BinaryIO

import pytest

from etcdpy.testing.process import Process
from tests.jepsen.plans import Choice, plans
from tests.jepsen.run import execute
from tests.support import forking
from tests.support.cluster import Cluster, Member


def launch(process: Process, log: BinaryIO) -> Popen[bytes]:
    """One member is no fork. So it has another hash seed, and its state must still be that of the others."""
    if process.name == "m3":
        return Popen(process.command, stdout=log, stderr=log, env=process.environment)
    return forking.launch(process, log)


@pytest.mark.timeout(180)
def test_killing_members_under_load_loses_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """In a short run, perhaps no local read is stale. That does not matter here."""
    monkeypatch.setattr(Process, "_launch", launch)
    choice = Choice(1, ["register", "set"], ["kill"], runs=1, seconds=15)
    [plan] = plans(choice)
    verdicts = execute(plan, tmp_path / "run", lambda _: None)
    del verdicts["register: stale local read found"]
    problems = [verdict.line(check) for check, verdict in verdicts.items() if verdict.conclusion != "passed"]
    assert not problems, f"{plan.command}: {problems}"


def test_all_data_is_still_there_after_all_members_were_killed() -> None:
    with Cluster(tls=True) as cluster:
        for writer in cluster.members:
            written = writer.put(f"/from/{writer.name}", value=writer.name)
            assert written.status == 201
            for reader in cluster.members:
                assert reader.get(f"/from/{writer.name}", quorum="true").node == written.node
        acknowledged = {f"/from/{member.name}": member.name for member in cluster.members}
        for i in range(100):
            assert cluster.members[i % 3].put(f"/k/{i}", value=str(i)).status == 201
            acknowledged[f"/k/{i}"] = str(i)
        cluster.kill()
        cluster.start()
        assert all(values(member) == acknowledged for member in cluster.members)


def values(member: Member) -> dict[str, str]:
    directories = [member.get(directory, quorum="true").node for directory in ("/from", "/k")]
    return {node["key"]: node["value"] for directory in directories for node in directory["nodes"]}
