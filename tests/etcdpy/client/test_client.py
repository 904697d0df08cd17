"""Both clients as a whole: `blocking/client.py` and `aio/client.py`."""

from __future__ import annotations

import inspect
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from etcdpy.client import AsyncClient, Client, ClientClosed


def test_a_closed_client_ends_its_watches_and_keeps_no_lock(etcd: Client, make_client: Callable[..., Client]) -> None:
    client = make_client(etcd.members()[0].client_urls[0])
    watch = client.watch("/a")
    lock = client.lock("/lock", ttl=10)
    lock.__enter__()
    threading.Timer(0.1, client.close).start()
    assert list(watch) == []
    for call in (lambda: lock.__exit__(None, None, None), lambda: client.get("/")):
        with pytest.raises(ClientClosed):
            call()


def test_a_watch_can_be_closed_from_elsewhere(etcd: Client) -> None:
    watch = etcd.watch("/a")
    threading.Timer(0.2, watch.close).start()
    assert list(watch) == []


def test_both_clients_have_the_same_methods_and_defaults() -> None:
    def methods(client: type) -> dict[str, Any]:
        found = inspect.getmembers(client, inspect.isfunction)
        return {name: inspect.signature(one).parameters for name, one in found if name[0] != "_" or name == "__init__"}

    assert methods(AsyncClient) == methods(Client)


@pytest.mark.parametrize(("name", "reason"), [("ca", "ca .*/bad"), ("cert", "cert .*/bad"), ("key", "certificate")])
def test_an_unusable_tls_file_is_named(tmp_path: Path, name: str, reason: str) -> None:
    (tmp_path / "bad").write_text("no certificate")
    options: dict[str, Any] = {name: tmp_path / "bad"}
    with pytest.raises(ValueError, match=reason):
        Client("https://a:2379", **options)
