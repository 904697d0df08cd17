"""Both clients as a whole: `blocking/client.py` and `aio/client.py`."""

from __future__ import annotations

import inspect
import threading
import time
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from etcdpy import client as package
from etcdpy.client import AsyncClient, Client, ClientClosed, flow
from tests.support.canned import Reply, canned


def test_a_closed_client_ends_its_watches_and_keeps_no_lock(etcd: Client, make_client: Callable[..., Client]) -> None:
    client = make_client(etcd.members()[0].client_urls[0])
    watch = client.watch("/a")
    lock = client.lock("/lock", ttl=10)
    lock.__enter__()
    closing = threading.Timer(0.1, client.close)
    closing.start()
    assert list(watch) == []
    closing.join()  # the watch ends before `close` returns
    for call in (lambda: lock.__exit__(None, None, None), lambda: client.get("/")):
        with pytest.raises(ClientClosed):
            call()


def test_both_clients_have_the_same_methods_and_defaults() -> None:
    def methods(client: type) -> dict[str, Any]:
        found = inspect.getmembers(client, inspect.isfunction)
        return {name: inspect.signature(one).parameters for name, one in found if name[0] != "_" or name == "__init__"}

    assert methods(AsyncClient) == methods(Client)


def test_the_arguments_of_a_call_and_the_password_reach_the_member(make_client: Callable[..., Client]) -> None:
    with canned(Reply({"members": [], "action": "get", "node": {}})) as member:
        client = make_client(member.url, username="jörg", password="a:b>>>?", timeout=60.0)
        client.get("/a", sorted=True, quorum=True)
        client.ls("/a/")
        client.delete("/\udcff", dir=True)
        client.compare_and_delete("/a", previous_value="\udcff&", previous_index=1)
        client.mkdir("/a", ttl=1)
        client.create("/a", "v", ttl=2)
        client.update("/a", "v", ttl=3)
        client.create_in_order("/a", "v", ttl=4)
        client.refresh("/a", 5)
        assert client.session.timeout == 60.0
        client.close()
    assert [f"{one.line} {one.body.decode()}".strip() for one in member.received if "keys" in one.line] == [
        "GET /v2/keys/a?sorted=true&quorum=true",
        "GET /v2/keys/a/?sorted=true",
        "DELETE /v2/keys/%FF?dir=true",
        "DELETE /v2/keys/a?prevValue=%FF%26&prevIndex=1",
        "PUT /v2/keys/a dir=true&prevExist=false&ttl=1",
        "PUT /v2/keys/a value=v&ttl=2&prevExist=false",
        "PUT /v2/keys/a value=v&ttl=3&prevExist=true",
        "POST /v2/keys/a value=v&ttl=4",
        "PUT /v2/keys/a refresh=true&ttl=5&prevExist=true",
    ]
    assert {(one.headers["Host"], one.headers["Authorization"]) for one in member.received} == {
        (member.url.removeprefix("http://"), "Basic asO2cmc6YTpiPj4+Pw==")
    }


@pytest.mark.skipif(not hasattr(time, "CLOCK_BOOTTIME"), reason="only Linux has this clock")
def test_the_clock_of_the_ttls_goes_on_while_the_machine_is_suspended(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(flow, "time", SimpleNamespace(clock_gettime={time.CLOCK_BOOTTIME: 3600.0}.get))
    assert flow.now() == 3600.0


def test_the_package_has_its_public_names_and_no_others() -> None:
    assert [name for name in [*package.__all__, "Nothing"] if not hasattr(package, name)] == ["Nothing"]
