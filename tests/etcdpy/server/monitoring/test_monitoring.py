"""`/metrics`, `/debug/vars` and `/config/local/log`."""

from __future__ import annotations

import json
import logging
import resource
import sys

import pytest

from tests.support.http_fakes import Api, run


def test_metrics() -> None:
    async def scenario(api: Api) -> None:
        await api.ask("PUT", "/v2/keys/a", "value=1")
        await api.ask("GET", "/v2/keys/nope?quorum=true")
        answer = await api.ask("GET", "/metrics")
        assert answer.header("Content-Type") == "text/plain; version=0.0.4; charset=utf-8"
        lines = answer.body.decode().splitlines()
        for line in (
            'etcd_http_received_total{method="PUT"} 1',
            'etcd_http_received_total{method="QGET"} 1',
            'etcd_http_failed_total{code="404",method="QGET"} 1',
            'etcd_http_successful_duration_seconds_count{method="PUT"} 1',
            'etcd_debugging_store_writes_total{action="set"} 1',
            "etcd_debugging_store_watchers 0",
            "etcd_server_has_leader 1",
            "etcd_server_is_leader 1",
            "etcd_server_proposals_committed_total 5",
            'etcd_server_id{server_id="2e1259d415f2a040"} 1',
            'etcd_server_version{server_version="3.7.5"} 1',
            'etcdpy_member_version{member="2e1259d415f2a040",version="0.4.0"} 1',
            'etcdpy_member_version{member="7",version="0.1.0"} 1',
            'etcdpy_cluster_version{version="0.4.0"} 1',
        ):
            assert line in lines
        for name in ("process_resident_memory_bytes ", "python_gc_collections_total{"):
            assert any(line.startswith(name) for line in lines)
        assert (await api.ask("POST", "/metrics")).status == 200

    run(scenario)


def test_debug_vars() -> None:
    async def scenario(api: Api) -> None:
        answer = await api.ask("GET", "/debug/vars")
        assert answer.header("Content-Type") == "application/json; charset=utf-8"
        shown = json.loads(answer.body)
        assert list(shown) == ["cmdline", "file_descriptor_limit", "raft.status"]
        assert shown["raft.status"]["term"] == 2

    run(scenario)


@pytest.mark.parametrize(
    ("body", "status", "message"),
    [
        ('{"Level":"DEBUG"}', 204, None),
        ('{"level":"t"}', 204, None),
        ('{"Level":"info"} x', 204, None),
        ("", 400, "Invalid json body"),
        ("[]", 400, "Invalid json body"),
        ('{"Level":1}', 400, "Invalid json body"),
        ('{"Level":"info"', 400, "Invalid json body"),
        pytest.param('{"Level":"info"}'.rjust(100_000), 400, "Invalid json body", id="too large"),
        ("null", 400, "Invalid log level "),
        ('{"Level":"nope","level":null}', 400, "Invalid log level nope"),
        ("{}", 400, "Invalid log level "),
        ('{"Level":"nope"}', 400, "Invalid log level nope"),
        ('{"Level":"info","level":"nope"}', 400, "Invalid log level nope"),
    ],
)
def test_log_level(body: str, status: int, message: str | None) -> None:
    level = logging.getLogger().level

    async def scenario(api: Api) -> None:
        answer = await api.ask("PUT", "/config/local/log", body, content_type=None)
        assert answer.status == status
        assert message is None or json.loads(answer.body) == {"message": message}

    try:
        run(scenario)
        if status == 204:
            assert logging.getLogger().level in (logging.DEBUG, logging.INFO)
        else:
            assert logging.getLogger().level == level
    finally:
        logging.getLogger().setLevel(level)


def test_a_member_that_has_applied_nothing_yet() -> None:
    async def scenario(api: Api) -> None:
        api.node.status = api.node.status._replace(raft_index=4, applied_index=0)
        assert json.loads((await api.ask("GET", "/version")).body)["etcdcluster"] == "not_decided"
        shown = json.loads((await api.ask("GET", "/debug/vars")).body)["raft.status"]
        assert (shown["commit"], shown["applied"]) == (4, 0)

    run(scenario)


def test_debug_vars_have_hexadecimal_ids_and_the_settings_of_the_process(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(resource, "getrlimit", {resource.RLIMIT_NOFILE: (1024, 4096)}.get)

    async def scenario(api: Api) -> None:
        api.node.status = api.node.status._replace(member_id=0xAB, lead=0xCD, raft_index=5)
        assert json.loads((await api.ask("GET", "/debug/vars")).body) == {
            "cmdline": sys.argv,
            "file_descriptor_limit": 1024,
            "raft.status": {"id": "ab", "term": 2, "commit": 5, "lead": "cd", "applied": 4},
        }

    run(scenario)


def test_each_level_of_etcd_has_its_effect(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)  # restores the level afterwards
    names = {
        logging.CRITICAL: "CRITICAL C",
        logging.ERROR: "ERROR 0 E",
        logging.WARNING: "WARNING 1 W",
        logging.INFO: "NOTICE 2 N INFO 3 I",
        logging.DEBUG: "DEBUG 4 D TRACE 5 T",
    }

    async def scenario(api: Api) -> None:
        for level, words in names.items():
            for word in words.split():
                answer = await api.ask("PUT", "/config/local/log", json.dumps({"Level": word}))
                assert (answer.status, logging.getLogger().level) == (204, level), word

    run(scenario)


def test_the_command_line_is_shown_without_passwords(monkeypatch):
    monkeypatch.setattr("sys.argv", ["etcd", "--discovery-user=a:b", "-discovery-password", "b", "--name=c"])

    async def scenario(api):
        shown = json.loads((await api.ask("GET", "/debug/vars")).body)["cmdline"]
        assert shown == ["etcd", "--discovery-user=***", "-discovery-password", "***", "--name=c"]

    run(scenario)
