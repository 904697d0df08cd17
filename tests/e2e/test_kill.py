"""kill -9, and every acknowledged write is there."""

from __future__ import annotations

from tests.support.cluster import STEADY, Cluster, Member


def test_all_data_is_still_there_after_all_members_were_killed() -> None:
    with Cluster(tls=True, flags=[STEADY]) as cluster:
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
