"""`/v2/stats`. The expected responses are those of etcd 3.4.23."""

from __future__ import annotations

import json

from tests.support.headers import JSON, own_headers
from tests.support.http_fakes import Api, run


def test_stats() -> None:
    async def scenario(api: Api) -> None:
        await api.ask("PUT", "/v2/keys/a", "value=1")
        shown = json.loads((await api.ask("GET", "/v2/stats/self")).body)
        assert list(shown) == [
            "name",
            "id",
            "state",
            "startTime",
            "leaderInfo",
            "recvAppendRequestCnt",
            "sendAppendRequestCnt",
        ]
        assert (shown["id"], shown["state"]) == ("2e1259d415f2a040", "StateLeader")
        assert list(shown["leaderInfo"]) == ["leader", "uptime", "startTime"]
        assert (await api.ask("GET", "/v2/stats/leader")).body == b'{"leader":"2e1259d415f2a040","followers":{}}'
        shown = json.loads((await api.ask("GET", "/v2/stats/store")).body)
        assert (shown["setsSuccess"], shown["watchers"]) == (1, 0)
        api.node.status = api.node.status._replace(role=0)
        answer = await api.ask("GET", "/v2/stats/leader")
        assert (answer.status, answer.body) == (403, b'{"message":"not current leader"}')
        assert own_headers(answer) == [JSON]

    run(scenario)
