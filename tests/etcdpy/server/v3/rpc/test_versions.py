"""What clients of different versions of etcd see."""

import json
from unittest.mock import Mock

from cluster.members.membership import Membership
from etcdpy.server.v3.commands import Put
from tests.support.v3 import ALL, ask, enable_users, refusal, result, run, streaming


def test_the_cluster_has_3_7_once_all_members_serve_it():
    async def scenario(api):
        for api.node.cluster_version, version in (("0.4.0", "3.5.0"), ("0.5.0", "3.7.0")):
            found = json.loads((await api.ask("GET", "/version")).body)
            assert found == {"etcdserver": "3.7.5", "etcdcluster": version, "storage": version}
            status = await result(api, "maintenance/status", {})
            assert (status["storageVersion"], status["dbSizeQuota"], status["downgradeInfo"]) == (
                version,
                "2147483648",
                {},
            )
            async with streaming(api, "maintenance/snapshot", {}) as stream:
                assert (await stream.next())["version"] == version

    run(scenario, ALL[::2])


def test_everybody_may_ask_whether_authentication_is_on():
    async def scenario(api):
        _, ann = await enable_users(api)
        for token in ("", ann):
            assert (await result(api, "auth/status", {}, token))["enabled"]
        assert await refusal(api, "auth/status", {}, "x.1") == (401, "invalid auth token")
        for work in ("defragment", "hash", "hashkv"):
            found = [await refusal(api, f"maintenance/{work}", {}, token) for token in ("", ann, "x.1")]
            assert found == [(400, "user name is empty"), (403, "permission denied"), (401, "invalid auth token")]

    run(scenario, ALL[:1])


def test_a_learner_refuses_with_the_code_that_makes_the_client_retry():
    async def scenario(api):
        own = api.node.membership.get(api.node.status.member_id)
        api.node.membership = Membership(api.node.membership.cluster_id, [own._replace(is_learner=True)])
        for version, code in {"": 14, "3.5": 14, "3.6": 9, "3.7": 9, "3.10": 9}.items():
            metadata = {"client-api-version": version}
            for path in ("kv/put", "lease/grant"):
                assert json.loads((await ask(api, path, {"key": "a"}, **metadata)).body)["code"] == code
            async with streaming(api, "watch", **metadata) as stream:
                assert await stream.error() == (14, "rpc not supported for learner")
        metrics = (await api.ask("GET", "/metrics")).body.decode()
        for version, kind, calls in (("3.7", "unary", 2), ("unknown", "stream", 1)):
            assert f'client_requests_total{{client_api_version="{version}",type="{kind}"}} {calls}\n' in metrics

    run(scenario, ALL[2:])


def test_max_learners():
    async def scenario(api):
        *allowed, third = ({"peerURLs": [f"http://127.0.0.1:{port}"], "isLearner": True} for port in (1, 2, 3))
        api.node.change_membership = proposed = Mock(wraps=api.node.change_membership)
        for api.node.cluster_version, learner in zip(("0.4.0", "0.5.0"), allowed, strict=True):
            await result(api, "cluster/member/add", learner)
        assert [call.args[3] for call in proposed.call_args_list] == [None, 2], "0.4 can't read a limit in the log"
        assert await refusal(api, "cluster/member/add", third) == (400, "too many learner members in cluster")

    run(scenario, ALL[:1], max_learners=2)


def test_the_metrics_of_3_7():
    async def scenario(api):
        api.node.state.v3.store.put(Put(b"a"))
        for request in ({}, {"range_end": "b"}, {"revision": 9}):
            await ask(api, "kv/range", {"key": "a", **request})
        await result(api, "kv/compaction", {"revision": 2})
        own = f"{api.node.status.member_id:x}"
        assert {
            'etcd_server_request_duration_seconds_bucket{le="8.192",success="true",type="Range"} 2',
            'etcd_server_request_duration_seconds_count{success="false",type="Range"} 1',
            'etcd_server_request_duration_seconds_count{success="true",type="Compaction"} 1',
            'etcd_server_range_duration_seconds_count{success="true"} 2',
            'etcd_server_range_duration_seconds_count{success="false"} 1',
            'etcd_server_feature_enabled{name="CompactHashCheck",stage="ALPHA"} 1',
            'etcd_server_feature_enabled{name="InitialCorruptCheck",stage="ALPHA"} 0',
            f'etcd_network_known_peers{{Local="{own}",Remote="{own}"}} 1',
            "etcd_server_quota_backend_bytes 2e+10",
        } - set((await api.ask("GET", "/metrics")).body.decode().splitlines()) == set()

    run(scenario, ALL[:1], feature_gates={"CompactHashCheck": True}, quota_backend_bytes=20 * 10**9)
