"""Alarms, the status, hashes, and moving the leadership."""

from __future__ import annotations

import json

from tests.support.http_fakes import Api, run
from tests.support.v3 import refusal, result


def test_a_full_store_refuses_writes_until_there_is_space_and_the_alarm_ends() -> None:
    async def scenario(api: Api) -> None:
        full = (429, "mvcc: database space exceeded")
        for number in range(3):
            await result(api, "kv/put", {"key": str(number), "value": "x" * 40_000})
        assert await refusal(api, "kv/put", {"key": "4", "value": "x" * 40_000}) == full
        assert await refusal(api, "kv/put", {"key": "4"}) == full, "the alarm stands for small writes, too"
        alarm = {"memberID": str(api.node.status.member_id), "alarm": "NOSPACE"}
        assert await result(api, "maintenance/alarm", {}) == {"alarms": [alarm]}
        await result(api, "kv/deleterange", {"key": "0", "range_end": "9"})
        revision = str(api.node.state.v3.store.revision)
        await result(api, "kv/compaction", {"revision": revision, "physical": True})
        assert await refusal(api, "kv/put", {"key": "4"}) == full
        assert await result(api, "maintenance/alarm", {"action": "DEACTIVATE", **alarm}) == {"alarms": [alarm]}
        assert await result(api, "kv/put", {"key": "4"}) == {}

    run(scenario, quota_backend_bytes=150_000)


def test_an_alarm_makes_the_member_unhealthy_unless_it_is_excluded() -> None:
    async def scenario(api: Api) -> None:
        await result(api, "maintenance/alarm", {"action": "ACTIVATE", "alarm": "NOSPACE"})
        assert (await refusal(api, "maintenance/alarm", {"action": 7, "alarm": "NOSPACE"}))[0] == 400
        health = await api.ask("GET", "/health")
        assert (health.status, json.loads(health.body)) == (503, {"health": "false", "reason": "ALARM NOSPACE"})
        assert (await api.ask("GET", "/health?exclude=NOSPACE")).status == 200
        assert (await api.ask("GET", "/readyz")).status == 200
        await result(api, "maintenance/alarm", {"action": "ACTIVATE", "alarm": "CORRUPT"})
        assert b"[-]data_corruption failed: alarm activated: CORRUPT" in (await api.ask("GET", "/readyz")).body

    run(scenario)
