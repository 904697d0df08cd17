"""Members of this release and of the previous one in one cluster."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Iterator, Sequence
from functools import cache, partial
from pathlib import Path
from urllib.request import Request, urlopen

import pytest

from etcdpy import __version__
from tests.support.cluster import Cluster, Member, eventually
from tests.support.v3 import Refused, call

ROOT = Path(__file__).parents[2]
PREVIOUS = "0.1.0"
PREVIOUS_COMMIT = "0aa309b"


@cache
def previous_source() -> bytes | None:
    """The previous release as a tar file. None if this clone lacks its commit, as a shallow one does."""
    done = subprocess.run(["git", "archive", PREVIOUS_COMMIT], cwd=ROOT, capture_output=True, check=False)
    return done.stdout if done.returncode == 0 else None


pytestmark = pytest.mark.skipif(
    previous_source() is None, reason=f"this clone lacks the previous release ({PREVIOUS}, commit {PREVIOUS_COMMIT})"
)


@pytest.fixture
def previous(tmp_path: Path) -> Path:
    """A checkout of the previous release."""
    source = previous_source()
    assert source is not None
    subprocess.run(["tar", "--extract"], input=source, cwd=tmp_path, check=True)
    return tmp_path


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    """Three members, not started, which make many snapshots."""
    with Cluster(flags=["--snapshot-count=20"], start=False) as three:
        yield three


def write(members: Sequence[Member]) -> None:
    """More than one snapshot's worth."""
    for number in range(50):
        assert members[number % len(members)].put(f"/k/{number}", value=str(number)).status in (200, 201)


def use(member: Member, checkout: Path) -> None:
    """From its next start on, the member runs the program of that checkout."""
    member.environment["PYTHONPATH"] = str(checkout)


def restart(cluster: Cluster, member: Member, checkout: Path) -> None:
    """The other members write meanwhile."""
    assert member.stop() == 0
    write([other for other in cluster.members if other is not member])
    use(member, checkout)
    cluster.start()
    check_writes(cluster)


def check_writes(cluster: Cluster) -> None:
    """All members accept writes, and have the same state."""
    write(cluster.members)
    states = [member.get("/", recursive="true", sorted="true", quorum="true").node for member in cluster.members]
    assert all(state == states[0] for state in states)


def metrics(member: Member) -> str:
    return member.request("GET", "/metrics").body.decode()


def shows_versions(member: Member, *expected: str) -> bool:
    found = re.findall(r'etcdpy_member_version{member="\w+",version="([^"]*)"} 1', metrics(member))
    return sorted(found) == sorted(expected)


def has_cluster_version(member: Member, version: str) -> bool:
    return f'etcdpy_cluster_version{{version="{version}"}} 1' in metrics(member)


@pytest.mark.timeout(180)
def test_a_rolling_upgrade_with_a_way_back_until_all_members_are_upgraded(cluster: Cluster, previous: Path) -> None:
    for member in cluster.members:
        use(member, previous)
    cluster.start()
    write(cluster.members)
    first, second, last = *cluster.followers, cluster.leader
    restart(cluster, first, ROOT)
    eventually(partial(shows_versions, first, PREVIOUS, PREVIOUS, __version__), "versions of all members")
    restart(cluster, second, ROOT)
    restart(cluster, first, previous)
    restart(cluster, first, ROOT)
    eventually(partial(shows_versions, first, PREVIOUS, __version__, __version__), "versions of all members")
    assert has_cluster_version(first, PREVIOUS)
    with pytest.raises(Refused, match="not capable"):
        call(first, "kv/put", {"key": "a"})

    restart(cluster, last, ROOT)
    for member in cluster.members:
        eventually(partial(has_cluster_version, member, __version__), "new version of the cluster")
    assert call(first, "kv/put", {"key": "a"})["header"]["revision"] == "2"
    first.kill()
    use(first, previous)
    first.start()
    assert first.wait() != 0, "the previous release would ignore new commands"
    first.log.unlink()
    use(first, ROOT)
    cluster.start()
    assert has_cluster_version(first, __version__)
    check_writes(cluster)


def test_a_member_of_the_previous_release_joins_by_a_snapshot_of_this_one(cluster: Cluster, previous: Path) -> None:
    old, other, joining = cluster.members
    for member in (old, joining):
        use(member, previous)
    for member in (old, other):  # the last flag counts
        member.command.append(f"--initial-cluster={old.name}={old.peer_url},{other.name}={other.peer_url}")
    cluster.members = (old, other)
    cluster.start()
    if cluster.leader is old:
        old.restart()
    write(cluster.members)
    add_member(other, joining.peer_url)
    joining.command.append("--initial-cluster-state=existing")
    cluster.members = (old, other, joining)
    cluster.start()
    assert "snapshot received" in joining.log_text
    check_writes(cluster)


def add_member(member: Member, peer_url: str) -> None:
    request = Request(
        f"{member.endpoint}/v2/members",
        json.dumps({"peerURLs": [peer_url]}).encode(),
        {"Content-Type": "application/json"},
    )
    with urlopen(request, timeout=20) as answer:
        assert answer.status == 201
