"""A full store admits what adds no data, so that clients can free space."""

import pytest

from tests.support.v3 import ALL, ask, result, run

PUT = {"requestPut": {"key": "b"}}
DELETE = {"requestDeleteRange": {"key": "a"}}
GUARD = {"key": "a", "target": "MOD", "result": "GREATER", "mod_revision": 0}
QUOTA = 100_000


@pytest.mark.parametrize("has_alarm", [False, True])
@pytest.mark.parametrize(
    ("path", "message", "status"),
    [
        ("kv/txn", {"compare": [GUARD], "success": [DELETE], "failure": [{"requestRange": {"key": "a"}}]}, 200),
        ("kv/txn", {"success": [{"requestTxn": {"success": [DELETE]}}]}, 200),
        ("kv/deleterange", {"key": "a"}, 200),
        ("kv/compaction", {"revision": 2}, 200),
        ("lease/revoke", {"ID": 1}, 200),
        ("lease/keepalive", {"ID": 1}, 200),
        ("lock/unlock", {"key": "a"}, 200),
        ("election/resign", {"leader": {"key": "a", "rev": 2}}, 200),
        ("auth/role/add", {"name": "app"}, 200),
        ("kv/put", {"key": "a"}, 429),
        ("kv/txn", {"success": [DELETE], "failure": [{"requestTxn": {"failure": [PUT]}}]}, 429),
        ("lease/grant", {"TTL": 60}, 429),
    ],
)
def test_only_requests_that_may_add_data_are_refused_and_raise_the_alarm(path, message, status, has_alarm):
    async def scenario(api):
        await result(api, "lease/grant", {"ID": 1, "TTL": 60})
        await result(api, "kv/put", {"key": "a"})
        api.store.bytes += QUOTA
        if has_alarm:
            await ask(api, "kv/put", {"key": "b"})
        assert (await ask(api, path, message)).status == status
        assert bool(api.node.state.v3.alarms) == (has_alarm or status != 200)

    run(scenario, ALL[:1], quota_backend_bytes=QUOTA)


def test_a_transaction_counts_with_the_puts_of_its_larger_branch():
    def puts(keys):
        return [{"requestPut": {"key": key, "value": "x" * (QUOTA // 3)}} for key in keys]

    async def scenario(api):
        await result(api, "kv/txn", {"success": puts("a"), "failure": puts("ab")})
        assert (await ask(api, "kv/txn", {"success": puts("bc")})).status == 429

    run(scenario, ALL[:1], quota_backend_bytes=QUOTA)
