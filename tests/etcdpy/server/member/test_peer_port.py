"""Each request on the peer port reaches the right one of its two servers."""

import re

import pytest

from tests.conformance.wire import Wire
from tests.support.cluster import HOST, Cluster
from tests.support.http_fakes import request_bytes, run

STREAM = request_bytes("GET", "/raft/stream", closes=False)


def test_a_probe_is_answered_although_its_path_looks_like_one_of_raft():
    async def scenario(api):
        assert b'"OK":true' in (await api.ask_peer("GET", "/raft/probing")).body
        assert (await api.ask_peer("GET", "/raft/other")).header("X-Content-Type-Options") == "nosniff"

    run(scenario)


def test_raft_gets_its_request_on_a_connection_that_a_proxy_has_used_before():
    with Cluster(1) as cluster:
        member = cluster.leader
        wire = Wire((HOST, int(member.peer_url.rpartition(":")[2])))
        wire.send(request_bytes("GET", "/version", closes=False) + STREAM)
        assert [wire.read_answer().status for _ in range(2)] == ["200 OK", "400 not a raft stream request"]
        wire.close()


@pytest.mark.parametrize(
    "sent",
    [
        STREAM + request_bytes("GET", "/", headers="Authorization : Basic c2VjcmV0\r\n"),
        request_bytes("POST", "/raft/snapshot", headers="Transfer-Encoding: chunked\r\n") + b"c2VjcmV0\r\n",
    ],
    ids=["a second head", "a body"],
)
def test_what_aiohttp_cannot_parse_is_not_logged(sent, caplog):
    async def scenario(api):
        assert re.match(rb"HTTP/1.. 40[04] ", await api.raw(sent, api.peer_port))

    caplog.set_level("DEBUG")
    run(scenario)
    assert "c2VjcmV0" not in caplog.text
