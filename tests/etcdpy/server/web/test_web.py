"""The small parts behind the page: the figures of a member, the visit of all keys, and the list of services."""

from __future__ import annotations

import json
import mmap
import time

import pytest

from cluster.errors import RequestTimeout
from etcdpy import __version__
from etcdpy.server.v2.store.store import Store
from etcdpy.server.web import figures
from etcdpy.server.web.services import instances
from raft.messages import Role
from tests.support.http_fakes import Api, request_bytes, run
from tests.support.steps import finished


def store_with(values: dict[str, str]) -> Store:
    store = Store()
    for key, value in values.items():
        store.set(key, value, False, None, False, 0)
    return store


def test_a_member_tells_the_others_its_figures() -> None:
    async def scenario(api: Api) -> None:
        for method, body in (("PUT", "value=1"), ("PUT", "value=2"), ("GET", None), ("HEAD", None)):
            await api.ask(method, "/v2/keys/a", body)
        await api.ask("GET", "/v2/keys/a?quorum=true")
        await api.ask("PUT", "/v2/keys/b", "value=1")
        await api.ask("DELETE", "/v2/keys/a")
        told = json.loads((await api.ask_peer("GET", figures.PATH)).body)
        assert (told["reads"][-1], told["writes"][-1]) == (["+Inf", 3], ["+Inf", 4])
        assert (told["healthy"], told["leads"], told["term"], told["lags"]) == (True, True, 2, {"7": 3})
        assert (told["index"], told["quota"]) == (api.store.index, 12_345)
        assert 0 < told["bytes"] < told["quota"]
        assert told["fsyncs"][-1] == ["+Inf", 0]

    run(scenario, quota_backend_bytes=12_345)


def test_only_valid_entries_of_a_service_are_instances() -> None:
    valid = {f"/services/{key}": "10.0.0.1:80" for key in ("web/b", "web/a", "db/eu/c", "no-service")}
    store = store_with({**valid, "/services/web/c": "no address"})
    found = finished(instances(store, lambda key: True, 0))
    assert [(one["name"], one["id"]) for one in found] == [("db/eu", "c"), ("web", "a"), ("web", "b")]
    assert (found[0]["address"], found[0]["port"]) == ("10.0.0.1", 80)


def test_a_follower_without_a_majority_tells_the_figures_of_its_own_process(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(api: Api) -> None:
        api.node.status = api.node.status._replace(role=Role.FOLLOWER, lead=7)
        api.node.failure, api.node.cluster_version = RequestTimeout(), "0.1.0"
        monkeypatch.setattr(api.node, "follower_lags", lambda: {0xAB: 3})
        async with api.connected() as (reader, writer):
            writer.write(request_bytes("GET", "/v2/keys/a?wait=true"))
            await reader.readline()
            before = time.monotonic()
            told = json.loads((await api.ask_peer("GET", figures.PATH)).body)
        assert (told["healthy"], told["leads"], told["lags"], told["watchers"]) == (False, False, {"ab": 3}, 1)
        assert told["version"] == __version__
        assert before <= told["seconds"] <= time.monotonic()
        assert 10 << 20 < told["memory"] < 1 << 36

    with mmap.mmap(-1, 1 << 36, mmap.MAP_PRIVATE, prot=0):  # addresses without memory
        run(scenario)


def test_disabled_instances_are_critical() -> None:
    mark = '{"service": null, "instances": {"a": "new disk"}}'
    entries = {"/services/web/a": "10.0.0.1:80", "/services/web/b": "10.0.0.2:80", "/services/_maintenance/web": mark}
    for may_read, reason in ((lambda _: True, "new disk"), (lambda key: key.startswith("/services/web/"), "")):
        listed = finished(instances(store_with(entries), may_read, 0))
        assert [(one["health"], one.get("maintenance")) for one in listed] == [("critical", reason), ("passing", None)]
