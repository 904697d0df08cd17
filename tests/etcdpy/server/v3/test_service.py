"""Requests on their way to the log, and their errors."""

from __future__ import annotations

import asyncio
import time

import pytest

from cluster.errors import LearnerNotReady, NotCapable, RequestTimeout, RequestTooLarge
from cluster.members.membership import Membership
from etcdpy.server.cluster_service import ClusterService
from etcdpy.server.quota import Quota
from etcdpy.server.v2.store.store import Store
from etcdpy.server.v3.commands import Put
from etcdpy.server.v3.errors import (
    LEARNER_NOT_READY,
    NOT_CAPABLE,
    REQUEST_TOO_LARGE,
    UNAVAILABLE,
    ErrorKind,
    RequestError,
)
from etcdpy.server.v3.service import Service
from tests.support.http_fakes import FakeNode, running_api
from tests.support.simulated_time import in_simulated_time
from tests.support.v3 import result


def test_the_first_request_waits_for_the_version_also_if_the_other_members_started_much_later(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def main() -> None:
        async with running_api() as api:
            api.node.cluster_version = "0.1.0"
            now = time.monotonic
            monkeypatch.setattr(time, "monotonic", lambda: now() + 60)
            asyncio.get_running_loop().call_later(0.2, setattr, api.node, "cluster_version", "0.2.0")
            assert await result(api, "kv/put", {"key": "a"}) == {}

    asyncio.run(main())


def service_of(node: FakeNode) -> Service:
    return Service(ClusterService(node, lambda: 1.0), node.state.v3, Quota(lambda: 0, 1))


@pytest.mark.parametrize(
    ("failure", "kind"),
    [
        (RequestTimeout(), ErrorKind(UNAVAILABLE, "etcdserver: request timed out")),
        (LearnerNotReady(), LEARNER_NOT_READY),
        (RequestTooLarge(), REQUEST_TOO_LARGE),
        (NotCapable("0.3.0", "0.2.0"), NOT_CAPABLE),
    ],
)
def test_a_failure_of_the_cluster_reaches_each_waiting_client(failure: Exception, kind: ErrorKind) -> None:
    async def scenario() -> None:
        service = service_of(node := FakeNode(Store()))
        node.failure = failure
        with pytest.raises(RequestError) as refusal:
            await service.confirm()
        assert refusal.value.kind == kind

    in_simulated_time(scenario())


def test_a_header_names_the_cluster_the_member_and_the_term() -> None:
    service = service_of(node := FakeNode(Store()))
    node.state.v3.store.put(Put(b"a"))
    node.status = node.status._replace(term=9, lead=7)
    expected = {"cluster_id": node.membership.cluster_id, "member_id": node.status.member_id, "raft_term": 9}
    assert [service.header(), service.header(1)] == [{**expected, "revision": 2}, {**expected, "revision": 1}]


def test_a_member_that_is_not_in_its_own_list_is_no_learner() -> None:
    """A removed member still answers for a moment."""
    node = FakeNode(Store())
    node.membership = Membership(1, [])
    assert not service_of(node).is_learner
