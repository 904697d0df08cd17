"""A key is held as long as its refreshes succeed."""

from __future__ import annotations

import pytest

from etcdpy.client import Client, LeaseLost


def test_a_lock_that_was_deleted_is_lost_at_once(etcd: Client) -> None:
    with pytest.raises(LeaseLost), etcd.lock("/locks/a", ttl=30):
        etcd.delete("/locks/a", recursive=True)
    with pytest.raises(LeaseLost), etcd.lease("/lease", "1", ttl=30):
        etcd.set("/lease", "2")
