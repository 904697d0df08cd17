"""etcd's dashboard and alert rules (its contrib/mixin) find their metrics."""

import asyncio
import json
import re

from docs.tools import absent_metrics
from tests.support import in_process
from tests.support.grpc_client import GrpcClient

USED = """etcd_cluster_version etcd_disk_backend_commit_duration_seconds etcd_disk_wal_fsync_duration_seconds
etcd_mvcc_db_total_size_in_bytes etcd_mvcc_db_total_size_in_use_in_bytes etcd_network_client_grpc_received_bytes_total
etcd_network_client_grpc_sent_bytes_total etcd_network_peer_received_bytes_total etcd_network_peer_sent_bytes_total
etcd_network_peer_round_trip_time_seconds etcd_network_peer_sent_failures_total etcd_server_has_leader
etcd_server_leader_changes_seen_total etcd_server_proposals_applied_total etcd_server_proposals_committed_total
etcd_server_proposals_failed_total etcd_server_proposals_pending etcd_server_quota_backend_bytes
grpc_server_handled_total grpc_server_handling_seconds grpc_server_started_total process_resident_memory_bytes"""


def test_each_metric_exists_or_the_manual_names_it_and_grpc_bytes_are_counted(tmp_path):
    async def scenario(cluster):
        async def traffic():
            text = (await cluster.members[0].request("GET", "/metrics")).body.decode()
            counted = re.findall(r"^etcd_network_client_grpc_(\w+)_bytes_total (\S+)", text, re.MULTILINE)
            return text, {name: float(value) for name, value in counted}

        before = (await traffic())[1]
        with GrpcClient(cluster.members[0].url) as client:
            await asyncio.to_thread(client.call, "Put", {"key": b"a", "value": bytes(300_000)})
            for _ in range(2):
                await asyncio.to_thread(client.call, "Range", {"key": b"a"})
        text, after = await traffic()
        (missing,) = set(USED.split()) - set(re.findall(r"^# TYPE (\w+)", text, re.MULTILINE))
        assert missing in absent_metrics.names()
        assert 300_000 < after["received"] - before["received"] < 300_200
        assert 600_000 < after["sent"] - before["sent"] < 600_400
        assert 'etcd_cluster_version{cluster_version="3.7"} 1' in text

    in_process.run(tmp_path, scenario, size=1)


def test_commands_and_maintenance_are_measured(tmp_path):
    async def scenario(cluster):
        async def post(path, **message):
            return (await member.request("POST", f"/v3/{path}", json.dumps(message).encode())).status

        (member,) = cluster.members
        assert await post("kv/put", key="YQ==", lease=404) == 404
        for path, message in (
            ("kv/put", {"key": "YQ=="}),
            ("kv/put", {"key": "YQ=="}),
            ("lease/grant", {"TTL": 600}),
            ("auth/user/add", {"name": "app", "options": {"no_password": True}}),
            ("auth/user/changepw", {"name": "app"}),
            ("kv/compaction", {"revision": 3, "physical": True}),
            *((f"maintenance/{name}", {}) for name in ("defragment", "hash", "hashkv", "hashkv", "snapshot")),
            ("maintenance/alarm", {"action": "ACTIVATE", "memberID": 10, "alarm": "NOSPACE"}),
        ):
            assert await post(path, **message) == 200, path
        lines = set((await member.request("GET", "/metrics")).body.decode().splitlines())
        assert not lines & {
            "etcd_debugging_mvcc_db_compaction_last 0",
            "etcd_debugging_snap_save_total_duration_seconds_count 0",
        }
        expected = {
            'etcd_server_apply_duration_seconds_count{op="Put",success="true",version="v3"} 2',
            'etcd_server_apply_duration_seconds_count{op="Put",success="false",version="v3"} 1',
            'etcd_server_apply_duration_seconds_count{op="AuthUserChangePassword",success="true",version="v3"} 1',
            'etcd_debugging_lease_ttl_total_bucket{le="512"} 0',
            'etcd_debugging_lease_ttl_total_bucket{le="1024"} 1',
            "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count 1",
            "etcd_disk_backend_defrag_duration_seconds_count 1",
            "etcd_disk_defrag_inflight 0",
            "etcd_mvcc_hash_duration_seconds_count 1",
            "etcd_mvcc_hash_rev_duration_seconds_count 2",
            "etcd_disk_backend_snapshot_duration_seconds_count 1",
            'etcd_debugging_server_alarms{alarm_type="NOSPACE",server_id="a"} 1',
        }
        assert expected - lines == set()

    in_process.run(tmp_path, scenario, size=1)
