"""RangeStream returns what Range does, in chunks."""

import asyncio
from random import Random

import pytest

from etcdpy.base.protocol.methods import RANGE_STREAM
from etcdpy.server.v3.commands import DeleteRange, Put
from etcdpy.server.v3.errors import COMPACTED, DENIED
from etcdpy.server.v3.rpc.call import Call
from etcdpy.server.v3.store.range_chunks import CHUNK_BYTES, CHUNK_KEYS
from tests.etcdpy.server.v3.rpc.test_dispatch import api_of
from tests.support.grpc_client import GrpcClient, GrpcError
from tests.support.v3 import ALL, enable_users, result, run
from tests.support.waiting import until

GRPC = ALL[2:]
EVERYTHING = {"key": b"\0", "range_end": b"\0"}


def test_the_chunks_are_the_response_of_range():
    dice = Random(1)

    def compare(client):
        requests = [{}, {"limit": 10}, {"count_only": True}, {"key": b"z"}, {"key": b"7", "range_end": b""}]
        for _ in range(12):
            key, limit, revision = dice.randrange(90, 100), dice.choice((-1, 1, 11, 50)), dice.choice((0, 950, 1101))
            requests.append({"key": b"%d" % key, "limit": limit, "revision": revision, "keys_only": key % 2 == 0})
        for request in requests:
            chunks = [one["range_response"] for one in client.stream("RangeStream", EVERYTHING | request)]
            lists, expected = [one.pop("kvs", []) for one in chunks], client.call("Range", EVERYTHING | request)
            assert [kv for kvs in lists for kv in kvs] == expected.pop("kvs", [])
            assert chunks == [{}] * (len(chunks) - 1) + [expected]
            for kvs in lists:
                assert all(kv["lease"] == 7 for kv in kvs), "also with keys_only"
                assert len(kvs) <= CHUNK_KEYS
                assert len(kvs) == 1 or sum(len(kv.get("value", "")) for kv in kvs) <= CHUNK_BYTES

    async def scenario(api):
        store = api.node.state.v3.store
        store.grant_lease(7, 100, 0)
        for number in range(1100):
            store.put(Put(b"%d" % number, bytes({990: 300_000, 993: 200_000, 995: 100_000}.get(number, 1)), 7))
        store.delete_range(DeleteRange(b"95", b"97"))
        with GrpcClient(f"127.0.0.1:{api.port}") as client:
            await asyncio.to_thread(compare, client)

    run(scenario, GRPC)


def test_refusals():
    async def scenario(api):
        root, ann = await enable_users(api)
        with GrpcClient(f"127.0.0.1:{api.port}") as client:
            for client.token, request, code, text in (
                (root, {"key": b""}, 3, "key is not provided"),
                (root, {"revision": 9}, 11, "future revision"),
                (root, {"sort_order": 2}, 12, "custom sort orders"),
                (root, {"sort_target": 4}, 12, "custom sort orders"),
                (root, {"sort_order": 3}, 3, "invalid sort option"),
                (root, {"max_create_revision": 1}, 12, "revision filters"),
                (ann, {}, 7, "permission denied"),
                (ann, {"count_only": True}, 7, "permission denied"),
                ("", {}, 3, "user name is empty"),
                ("x.1", {}, 16, "invalid auth token"),
            ):
                with pytest.raises(GrpcError, match=rf"^\({code}, .*{text}"):
                    await asyncio.to_thread(client.stream("RangeStream", EVERYTHING | request).receive)

    run(scenario, GRPC)


class SlowReader:
    """A sink that takes one chunk, and the others after `reads` is set."""

    def __init__(self):
        self.chunks, self.ends, self.reads = [], [], asyncio.Event()
        self.pause_requests = self.resume_requests = int

    def send(self, response):
        self.chunks.append(response["range_response"])

    def finish(self, error):
        self.ends.append(error and error.kind)

    async def drained(self):
        if self.chunks:
            await self.reads.wait()


@pytest.mark.parametrize(
    ("path", "change", "error"),
    [
        ("kv/compaction", {"revision": 4}, None),
        ("kv/compaction", {"revision": 5}, COMPACTED),
        ("auth/user/revoke", {"name": "ann", "role": "root"}, DENIED),
    ],
)
def test_a_slow_reader_holds_one_chunk_and_gets_one_revision_or_an_error(path, change, error):
    async def scenario(api):
        store, sink = api.node.state.v3.store, SlowReader()
        root, ann = await enable_users(api)
        await result(api, "auth/user/grant", {"user": "ann", "role": "root"}, root)
        for key in (b"a", b"b", b"c"):
            store.put(Put(key, bytes(CHUNK_BYTES)))
        api_of(api.node).dispatch.open(RANGE_STREAM, Call(ann), sink).receive(EVERYTHING)
        await until(lambda: sink.chunks)
        store.delete_range(DeleteRange(b"c"))
        await result(api, path, change, root)
        assert store.may_trim(5)
        store.trim(100)
        sink.reads.set()
        await until(lambda: sink.ends)
        assert sink.ends == [error]
        found = [(chunk.records[0].key, chunk.revision) for chunk in sink.chunks]
        assert found == [(b"a", 0), (b"b", 0), (b"c", 4)][: 1 if error else 3]

    run(scenario, GRPC)
