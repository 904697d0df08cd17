"""Both clients as a whole: `blocking/client.py` and `aio/client.py`."""

from __future__ import annotations

import threading
from collections.abc import Callable

import pytest

from etcdpy.client import Client, ClientClosed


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
