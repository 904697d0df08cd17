"""The noise is what its name says, stays within its bounds, and is measured correctly."""

import asyncio
import json
import random
import re
import socket

import pytest

from bench.noise import draws
from bench.noise.calls import KINDS, Sizes, V3Call
from bench.noise.client import MOST_WRITTEN_BYTES, Order, jobs
from bench.noise.gauges import Delays
from bench.noise.messages import as_json, as_protobuf, field, values
from bench.noise.trial import wrong_events
from bench.noise.wires import Tally, keep_calling
from etcdpy.base.protocol.methods import METHODS
from etcdpy.server.v3.grpc import codec
from tests.support.waiting import until

V3_CALLS = {name: call for name, kind in KINDS.items() if isinstance(call := kind.call(Sizes(1)), V3Call)}


def assert_fits(message, schema):
    fields = {(one.name, one.number): one for one in schema.fields}
    for name, value in message.items():
        assert isinstance(value, list) == fields[name].is_repeated
        for inner in value[:1] if isinstance(value, list) else [value]:
            if isinstance(inner, dict):
                assert_fits(inner, fields[name].kind)


@pytest.mark.parametrize("name", V3_CALLS)
def test_a_call_has_the_fields_of_its_rpc(name):
    rpc, [message, *_] = V3_CALLS[name][:2]
    [method] = [method for method in METHODS if method.path == rpc.path]
    assert rpc.route in method.routes
    assert_fits(message, method.request)
    assert codec.decode(method.request, as_protobuf(message), 1 << 31).keys() <= json.loads(as_json(message)).keys()


def test_responses_are_read_by_field_numbers():
    data = as_protobuf({("header", 1): {("revision", 3): 2**40}, ("kvs", 2): [{("key", 1): k} for k in (b"a", b"b")]})
    assert (field(data, 1, 3), field(data, 1, 4), list(values(data, 2, 1))) == (2**40, 0, [b"a", b"b"])


def test_the_words_of_a_draw_repeat_it():
    for seed in range(50):
        draw = draws.draw(random.Random(seed), {})
        assert draws.draw(random.Random(-1), draws.parse(str(draw).split())) == draw


@pytest.mark.parametrize(
    ("words", "error"),
    [
        ("host=a", "'host' is unknown"),
        ("rpc=get", "rpc is 'get', expected one of put"),
        ("size=101", "size is '101', expected 1 to 100"),
        ("rpc=metrics transport=grpc", "no call has rpc=metrics transport=grpc"),
    ],
)
def test_wrong_words_are_named(words, error):
    with pytest.raises(ValueError, match=re.escape(error)):
        draws.parse(words.split())


@pytest.mark.parametrize("rpc", ["put", "put-gzip", "txn-puts", "v2-put", "v2-watch"])
def test_writes_end_far_below_the_quota(rpc):
    tally = Tally()
    noise, trigger = jobs(Order(draws.draw(random.Random(0), {"rpc": rpc, "size": 100}), 1, 1, 1, ""), tally)
    while (trigger or noise).take():
        pass
    assert MOST_WRITTEN_BYTES / 2 < tally.written_bytes <= MOST_WRITTEN_BYTES


@pytest.mark.parametrize(("events", "wrong"), [([2, 3], 0), ([2, 3, 4], 0), ([2], 1), ([2, 2, 3], 1), ([3, 2], 1)])
def test_each_acknowledged_write_needs_one_event_in_order(events, wrong):
    assert wrong_events({2, 3}, events) == wrong


def test_the_machine_is_blamed_only_for_what_happened_during_a_request():
    delays = Delays([(1, 3), (2, 4), (30, 31)], [0, 10, 20, 40], [[0, 0], [1, 2], [1, 2], [19, 2]])
    assert delays.between(0, 10) == 3 + 2
    assert delays.between(10, 20) == 0
    assert delays.between(30, 32) == 2


def test_a_write_that_is_cancelled_in_mid_request_can_be_tried_again():
    tally = Tally()
    noise, _ = jobs(Order(draws.Draw("put", "grpc", "cancel", 100, 1, "off", "leader"), 1, 1, 1, ""), tally)
    calls = noise.take()
    noise.give_back(calls)
    assert (tally.written_bytes, noise.take()) == (0, calls)


def test_requests_that_are_all_cancelled_halfway_count_as_noise():
    words = "rpc=put transport=gateway manner=cancel size=10 connections=4 tls=off link=slow"
    draw = draws.draw(random.Random(0), draws.parse(words.split()))

    async def scenario(port):
        job, _ = jobs(Order(draw, port, 0, 1, ""), Tally())
        noise = asyncio.create_task(keep_calling(job, "gateway", 0))
        await until(lambda: job.tally.sent_bytes > 0, "counted bytes")
        noise.cancel()

    with socket.create_server(("127.0.0.1", 0)) as server:
        asyncio.run(scenario(server.getsockname()[1]))
