"""One busy client takes nothing from the others: real members, at the sizes at which that matters."""

import asyncio
import json
import re
import time
from base64 import b64encode
from urllib.parse import urlsplit

import psutil
import pytest

from etcdpy.base.protocol import methods
from etcdpy.server.process.garbage import MIN_GROWTH_BYTES, PATIENCE_SECONDS
from etcdpy.server.v3.grpc import codec
from tests.jepsen.at_rest import PINS_OF_A_HASH
from tests.support.cluster import Cluster, eventually
from tests.support.http2 import Client, message
from tests.support.v3 import call
from tests.support.waiting import until

KEYS = {"key": b"k", "range_end": b"l"}
CANCEL = 8


@pytest.fixture
def member():
    with Cluster(1) as cluster:
        yield cluster.members[0]


_clients = []


def run(scenario):
    async def main():
        try:
            await scenario
        finally:
            while _clients:
                _clients.pop().transport.abort()

    asyncio.run(main())


async def connect(member):
    _clients.append(await Client.connect(urlsplit(member.endpoint).port))
    return _clients[-1]


def begin(client, method, request, **options):
    data = message(codec.encode(method.request, request))
    return client.open(method.path, data, is_last=not method.streams_requests, **options)


async def statuses(client, streams):
    await until(lambda: client.is_closed or all(client.responses[one].status for one in streams), "responses", 100)
    return {client.responses[one].status for one in streams}


async def fill(client, count, value=b""):
    puts = [{"request_put": {"key": b"k%06d" % number, "value": value}} for number in range(count)]
    for first in range(0, count, 10_000):
        batches = [puts[start : start + 100] for start in range(first, min(first + 10_000, count), 100)]
        assert await statuses(client, [begin(client, methods.TXN, {"success": one}) for one in batches]) == {(0, "")}


def memory_of(member):
    return psutil.Process(member.pid).memory_info().rss


def pins_of(member):
    return float(re.search(rb"\netcdpy_store_pins (.*)", member.request("GET", "/metrics").body)[1])


def status_of(member):
    return call(member, "maintenance/status", {})


def test_hundreds_of_gateway_clients_read_a_large_value_with_little_memory_and_no_full_collection(member):
    """The benchmark `noisy` has the latencies of other clients meanwhile, and counts the elections."""

    async def read(port, request):
        reader, writer = await asyncio.open_connection("127.0.0.1", port, limit=4 << 20)
        for _ in range(2):
            writer.write(request)
            assert len(await reader.readuntil(b"\r\n0\r\n\r\n")) > 1_400_000 * 4 // 3
            sizes.append(memory_of(member))
        return writer

    async def scenario(port):
        body = json.dumps({"key": b64encode(b"large").decode()}).encode()
        request = b"POST /v3/kv/range HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body)
        writers = await asyncio.gather(*(read(port, request) for _ in range(300)))
        assert "full garbage collection" not in member.log_text
        for writer in writers:
            writer.close()

    call(member, "kv/put", {"key": "large", "value": "x" * 1_400_000})
    sizes = [memory_of(member)]
    run(scenario(urlsplit(member.endpoint).port))
    assert max(sizes) - sizes[0] < 150 << 20


@pytest.mark.long
def test_large_values_in_the_event_history_of_v2_cause_no_full_collection(member):
    """The store has one value, and its history a thousand. The load lasts longer than the collector's patience."""
    body, before = "value=" + "x" * 60_000, memory_of(member)
    for _ in range(1000):
        assert member.request("PUT", "/v2/keys/large", body).status in (200, 201)
    assert memory_of(member) - before > 2 * MIN_GROWTH_BYTES
    end = time.monotonic() + PATIENCE_SECONDS + 1
    while time.monotonic() < end:
        assert member.request("GET", "/v2/keys/large").status == 200
    assert "full garbage collection" not in member.log_text


def test_ranges_that_are_given_up_end_and_free_their_memory(member):
    async def scenario():
        client = await connect(member)
        await fill(client, 50_000)
        before = memory_of(member)
        for _ in range(5):
            streams = [begin(client, methods.RANGE, KEYS, is_read=False) for _ in range(400)]
            assert await statuses(client, [begin(client, methods.PUT, {"key": b"a"})]) == {(0, "")}
            for stream in streams:
                client.engine.reset_stream(stream, CANCEL)
        assert await statuses(client, [begin(client, methods.RANGE, KEYS)]) == {(0, "")}
        assert pins_of(member) <= PINS_OF_A_HASH, "abandoned reads have outlasted a later one"
        assert memory_of(member) - before < 100 << 20

    run(scenario())


LARGE = bytes(1 << 20)


@pytest.mark.parametrize(
    ("method", "fields", "patience"),
    [
        (methods.PUT, {"key": b"a", "value": LARGE}, 0),
        (methods.RANGE, {"key": LARGE}, 0),
        (methods.PROCLAIM, {"leader": {"key": b"a"}, "value": LARGE}, 0),
        (methods.CAMPAIGN, {"name": b"a", "lease": 1, "value": LARGE}, 0),
        (methods.USER_ADD, {"name": "a" * len(LARGE), "options": {"no_password": True}}, 0),
        (methods.PROCLAIM, {"leader": {"key": b"a"}, "value": LARGE}, 0.2),
    ],
    ids=["put", "range", "proclaim", "campaign", "user", "after-a-garbage-collection"],
)
def test_requests_that_are_given_up_without_a_leader_need_bounded_memory(method, fields, patience):
    async def scenario(alone):
        before = memory_of(alone)
        for _ in range(50):
            client = await connect(alone)
            for _ in range(8):
                begin(client, method, fields)
            await until(lambda client=client: not client.engine.queued_body_size())
            await client.call(methods.STATUS.path)
            await asyncio.sleep(patience)
            client.transport.abort()
        assert memory_of(alone) - before < 150 << 20

    with Cluster() as cluster:
        alone = cluster.leader
        call(alone, "kv/put", {"key": "a"})
        for other in cluster.followers:
            other.kill()
        eventually(lambda: "leader" not in status_of(alone), "the loss of the leader")
        run(scenario(alone))


def test_thousands_of_large_puts_at_once_all_succeed(member):
    async def scenario():
        client, data = (
            await connect(member),
            message(codec.encode(methods.PUT.request, {"key": b"a", "value": bytes(70_000)})),
        )
        streams = []
        for _ in range(2400):
            streams.append(client.open(methods.PUT.path, data))
            await asyncio.sleep(0)  # a client reads between its writes
        assert await statuses(client, streams) == {(0, "")}

    run(scenario())


async def events_of(client, stream, count):
    """Takes the complete responses out of the stream's body, because there may be hundreds of megabytes."""
    found, response = [], client.responses[stream]

    def has_all():
        for data in response.messages:
            del response.body[: 5 + len(data)]
            parsed = codec.class_of(methods.WATCH.response).FromString(data)
            assert not parsed.canceled
            found.extend((event.kv.key, len(event.prev_kv.value)) for event in parsed.events)
        assert not client.is_closed
        return len(found) >= count

    await until(has_all, "all events", 100)
    return found


def test_a_watch_with_fragments_gets_a_deletion_that_is_larger_than_all_limits(member):
    async def scenario():
        client = await connect(member)
        await fill(client, 150_000, bytes(1000))
        watch = begin(client, methods.WATCH, {"create_request": {**KEYS, "fragment": True, "prev_kv": True}})
        await until(lambda: client.responses[watch].messages)
        begin(client, methods.DELETE_RANGE, KEYS)
        assert await events_of(client, watch, 150_000) == [(b"k%06d" % number, 1000) for number in range(150_000)]

    run(scenario())


def test_a_watch_that_pauses_across_a_compaction_gets_all_events(member):
    async def scenario():
        client = await connect(member)
        watch = begin(client, methods.WATCH, {"create_request": KEYS}, is_read=False)
        await until(lambda: client.responses[watch].messages)
        for number in range(100):
            await client.ended(begin(client, methods.PUT, {"key": b"k%03d" % number, "value": bytes(100_000)}))
        compaction = begin(client, methods.COMPACT, {"revision": 101, "physical": True})
        assert await statuses(client, [compaction]) == {(0, "")}
        client.read(watch)
        assert await events_of(client, watch, 100) == [(b"k%03d" % number, 0) for number in range(100)]

    run(scenario())


def test_a_transaction_keeps_the_revision_of_its_range_across_a_compaction(member):
    async def scenario():
        client, other = await connect(member), await connect(member)
        await fill(client, 30_000)
        by_value = {**KEYS, "sort_target": 4, "sort_order": 1, "limit": 1}
        operations = [{"request_put": {"key": b"a"}}, *[{"request_range": by_value}] * 60]
        txn = begin(client, methods.TXN, {"success": operations})
        await until(lambda: call(member, "kv/range", {"key": "a"}).get("count"), "the put", 100)
        revision = int(call(member, "kv/put", {"key": "k000000", "value": "new"})["header"]["revision"])
        for _ in range(600):
            begin(other, methods.RANGE, by_value)
        call(member, "kv/compaction", {"revision": revision})
        assert await statuses(client, [txn]) == {(0, "")}
        (data,) = client.responses[txn].messages
        found = codec.class_of(methods.TXN.response).FromString(data).responses[-1].response_range
        assert (found.count, found.kvs[0].key) == (30_000, b"k000000")

    run(scenario())
