"""A member's client port with a real gRPC client."""

import asyncio
from dataclasses import replace

import grpc
import pytest

from etcdpy.base.golang.url import Url
from tests.support import in_process
from tests.support.certificates import Authority
from tests.support.grpc_client import GrpcClient, GrpcError
from tests.support.links import Http1, Http2
from tests.support.ports import free_ports
from tests.support.waiting import until

EVERYTHING = {"key": b"\0", "range_end": b"\0"}


def with_client(directory, scenario, **settings):
    def connected(member):
        with GrpcClient(member.url) as client:
            scenario(client)

    in_process.run(directory, lambda cluster: asyncio.to_thread(connected, cluster.members[0]), size=1, **settings)


def refusal(function, *arguments, **options):
    with pytest.raises(GrpcError) as raised:
        function(*arguments, **options)
    return raised.value.args


@pytest.mark.parametrize("fast_lane", [True, False])
def test_calls_and_streams(tmp_path, fast_lane):
    def scenario(client):
        watch = client.stream("Watch", {"create_request": {"key": b"k", "prev_kv": True, "watch_id": 7}})
        assert watch.receive()["created"]
        lease = client.call("LeaseGrant", {"TTL": 60})["ID"]
        client.call("Put", {"key": b"k", "value": b"v", "lease": lease}, compression=grpc.Compression.Gzip)
        stored = {"key": b"k", "value": b"v", "lease": lease, "create_revision": 2, "mod_revision": 2, "version": 1}
        assert client.call("Range", {"key": b"k"})["kvs"] == [stored]
        assert watch.receive()["events"] == [{"kv": stored}]
        renewals = client.stream("LeaseKeepAlive", *[{"ID": lease}] * 3)
        renewals.end()
        assert [response["TTL"] for response in renewals] == [60] * 3
        assert client.call("DeleteRange", {"key": b"k"})["deleted"] == 1
        deletion = watch.receive()
        assert deletion["watch_id"] == 7
        assert deletion["events"] == [{"type": 1, "kv": {"key": b"k", "mod_revision": 3}, "prev_kv": stored}]

    with_client(tmp_path, scenario, fast_lane=fast_lane)


def test_large_responses_arrive_whole(tmp_path):
    def scenario(client):
        values = {b"%04d" % number: bytes([number % 251]) * (1 << 20 if number < 3 else 50) for number in range(600)}
        keys = list(values)
        for some in (keys[:1], keys[1:2], keys[2:3], *(keys[first : first + 100] for first in range(3, 600, 100))):
            client.call("Txn", {"success": [{"request_put": {"key": key, "value": values[key]}} for key in some]})
        watches = [client.stream("Watch", {"create_request": {**EVERYTHING, "prev_kv": True}}) for _ in range(2)]
        assert all(watch.receive()["created"] for watch in watches)
        operations = [{"request_range": EVERYTHING}, {"request_delete_range": {**EVERYTHING, "prev_kv": True}}]
        read, deleted = client.call("Txn", {"success": operations})["responses"]
        found = [read["response_range"]["kvs"], deleted["response_delete_range"]["prev_kvs"]]
        found += [[event["prev_kv"] for event in watch.receive()["events"]] for watch in watches]
        for records in found:
            assert {record["key"]: record["value"] for record in records} == values

    with_client(tmp_path, scenario)


def test_a_lease_lists_thousands_of_keys(tmp_path):
    def scenario(client):
        lease, keys = client.call("LeaseGrant", {"TTL": 600})["ID"], [b"%05d" % number for number in range(2500)]
        client.call("Txn", {"success": [{"request_put": {"key": key, "lease": lease}} for key in keys]})
        assert sorted(client.call("LeaseTimeToLive", {"ID": lease, "keys": True})["keys"]) == keys

    with_client(tmp_path, scenario, max_txn_ops=5000)


def test_refusals_have_etcds_codes_and_texts(tmp_path):
    def raw(client, path, data):
        with pytest.raises(grpc.RpcError) as raised:
            client.channel.unary_unary(path)(data, 20)
        return raised.value.code().value[0], raised.value.details()

    def scenario(client):
        put = {"key": b"k", "value": bytes(1_600_000)}
        assert refusal(client.call, "Put", put) == (3, "etcdserver: request is too large")
        assert refusal(client.call, "Put", {**put, "value": bytes(3_000_000)})[0] == 8
        assert client.call("Txn", {"success": [{"request_range": {"key": put["value"]}}]})["succeeded"]
        assert refusal(client.call, "Put", {}) == (3, "etcdserver: key is not provided")
        assert raw(client, "/etcdserverpb.KV/Other", b"") == (12, "unknown method Other for service etcdserverpb.KV")
        assert raw(client, "/other.KV/Put", b"") == (12, "unknown service other.KV")
        assert raw(client, "/etcdserverpb.KV/Put", b"\x0a\x05k")[0] == 13
        assert raw(client, "/etcdserverpb.KV/Txn", b"\x12\x00" * 700_000)[1].endswith("operations in txn request")
        assert client.channel.unary_unary("/etcdserverpb.KV/Put")(b"\x78\x01\x0a\x01k", 20)  # an unknown field
        assert client.call("Range", {"key": b"k"})["count"] == 1

    with_client(tmp_path, scenario)


def test_tls_and_unix_sockets_serve_grpc_and_a_common_name_is_the_user(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    authority, secure = Authority(tmp_path), Url("https", "127.0.0.1", free_ports(1)[0])

    def client_of(name):
        cert, key = authority.issue(name).files
        return GrpcClient(str(secure), ca=authority.path, cert=cert, key=key)

    def use_both():
        with GrpcClient("unix:member.sock") as local, client_of("root") as root, client_of("ann") as ann:
            local.call("UserAdd", {"name": "root", "options": {"no_password": True}})
            local.call("UserGrantRole", {"user": "root", "role": "root"})
            local.call("AuthEnable")
            root.call("Put", {"key": b"k", "value": bytes(1 << 20)})
            assert root.call("Range", {"key": b"k"})["kvs"][0]["value"] == bytes(1 << 20)
            assert refusal(ann.call, "Range", {"key": b"k"}) == (7, "etcdserver: permission denied")
            assert refusal(local.call, "Range", {"key": b"k"}) == (3, "etcdserver: user name is empty")

    async def scenario(cluster):
        (member,) = cluster.members
        cert_file, key_file = authority.issue("member").files
        await member.stop()
        member.config = replace(
            member.config,
            listen_client_urls=(secure, Url("unix", "member.sock", 0)),
            cert_file=cert_file,
            key_file=key_file,
            trusted_ca_file=str(authority.path),
            client_cert_auth=True,
        )
        await member.start()
        await cluster.settle()
        await asyncio.to_thread(use_both)

    in_process.run(tmp_path, scenario, size=1)


def test_the_stop_of_a_member_ends_its_streams(tmp_path):
    async def scenario(cluster):
        (member,) = cluster.members
        with GrpcClient(member.url) as client:
            watch = client.stream("Watch", {"create_request": {"key": b"k"}})
            await asyncio.to_thread(watch.receive)
            await member.stop()
            assert await asyncio.to_thread(refusal, watch.receive) == (14, "etcdserver: server stopped")
        await member.start()

    in_process.run(tmp_path, scenario, size=1)


class LateEnd(Http2):
    """As httpx, it ends a request with a frame of its own, after the announced bytes."""

    def request(self, method, target, body=None, headers=None):
        fields = {":method": method, ":scheme": "http", ":path": target, ":authority": "localhost"}
        fields["content-length"] = str(len(body))
        stream = self.engine.send_request([(a.encode(), b.encode()) for a, b in fields.items()])
        self.send(stream, body.encode())
        return self.responses[stream]


@pytest.mark.parametrize("kind", [Http1, Http2, LateEnd])
def test_the_stop_of_a_member_answers_the_waiting_calls_of_the_gateway(tmp_path, kind):
    """They first take their keys out of the queue."""

    async def scenario(cluster):
        member = cluster.followers[0]
        links = [await kind.connect(member.config.listen_client_urls[0].port) for _ in range(3)]
        assert await links[0].status(links[0].v3("lock/lock", {"name": "bA=="})) == 200
        calls = [links[1].v3("lock/lock", {"name": "bA=="}), links[2].v3("election/campaign", {"name": "bA=="})]
        queue = links[0].v3("watch", {"create_request": {"key": "l/", "range_end": "l0", "start_revision": 1}})
        await until(lambda: queue.body.count(b'"kv"') == 3)
        await member.stop()
        for link, call in zip(links[1:], calls, strict=True):
            assert await link.status(call) == 503
            assert b"etcdserver: server stopped" in call.body
        for link in links:
            link.transport.abort()
        await member.start()

    in_process.run(tmp_path, scenario)
