"""The small modules of this folder: the counters of requests, and refused bodies."""

from __future__ import annotations

import pytest

from tests.support.http_fakes import Api, run


def test_a_watch_is_counted_apart_from_other_requests() -> None:
    async def scenario(api: Api) -> None:
        api.store.set("/a", "1", False, None, False, 0)
        assert (await api.ask("GET", "/v2/keys/a?wait=true&waitIndex=1")).status == 200
        lines = (await api.ask("GET", "/metrics")).body.decode().splitlines()
        assert "etcd_debugging_store_watch_requests_total 1" in lines
        received = [line for line in lines if line.startswith("etcd_http_received_total{")]
        assert received
        assert all(line.endswith(" 0") for line in received)

    run(scenario)


@pytest.mark.plain
def test_each_request_is_counted_and_slow_ones_are_logged(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("etcdpy.server.v2.api.keys.SLOW_SECONDS", -1.0)

    async def scenario(api: Api) -> None:
        for key in ("", "missing", "missing"):
            await api.ask("GET", f"/v2/keys/{key}")
        assert set((await api.ask("GET", "/metrics")).body.decode().splitlines()) >= {
            'etcd_http_received_total{method="GET"} 3',
            'etcd_http_failed_total{code="404",method="GET"} 2',
            'etcd_http_successful_duration_seconds_count{method="GET"} 1',
            "etcd_server_slow_apply_total 3",
        }

    run(scenario)
    assert "request took too long" in caplog.messages


def test_users_and_members_have_the_limit_for_bodies() -> None:
    async def scenario(api: Api) -> None:
        for method, path in (("PUT", "/v2/auth/users/a"), ("POST", "/v2/members")):
            answer = await api.ask(method, path, " " * 101, content_type="application/json")
            assert (answer.status, b"larger than 100 bytes" in answer.body) == (413, True)

    run(scenario, max_request_bytes=100)


def test_writes_and_quorum_reads_are_counted() -> None:
    async def scenario(api: Api) -> None:
        for method, target in (("PUT", "a"), ("PUT", "a"), ("GET", "a?quorum=true"), ("DELETE", "a")):
            await api.ask(method, f"/v2/keys/{target}")
        lines = set((await api.ask("GET", "/metrics")).body.decode().splitlines())
        counts = {"PUT": 2, "QGET": 1, "DELETE": 1}
        assert lines >= {f'etcd_http_received_total{{method="{name}"}} {count}' for name, count in counts.items()}

    run(scenario)
