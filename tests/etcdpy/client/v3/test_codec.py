"""The client's codec, with the `protobuf` package as the oracle."""

import random

import pytest

from etcdpy.base.protocol import messages
from etcdpy.base.protocol.methods import METHODS
from etcdpy.client.v3.codec import Damaged, decode, encode
from etcdpy.server.v3.grpc import codec as oracle
from tests.support.random_messages import random_fields


def test_protobuf_reads_our_requests_and_we_read_its_responses():
    dice = random.Random(1)
    for method in METHODS * 5:
        request, response = random_fields(method.request, dice), random_fields(method.response, dice)
        assert oracle.decode(method.request, encode(method.request, request), 10**6) == request
        assert decode(method.response, oracle.encode(method.response, response)) == response


def test_unknown_fields_of_all_wire_types_are_skipped():
    unknown = b"\x78\x80\1" + b"\x79" + bytes(8) + b"\x7a\2ab" + b"\x7d" + bytes(4) + b"\xc0\x3e\0"
    assert decode(messages.DELETE_RANGE_RESPONSE, unknown + b"\x10\3" + unknown) == {"deleted": 3}


@pytest.mark.parametrize("data", [b"\x10", b"\x10\x80", b"\x0a\5\x18\1", b"\x0a\1\x18\1", b"\x7b", b"\x79\0"])
def test_a_damaged_message_is_refused(data):
    with pytest.raises(Damaged):
        decode(messages.DELETE_RANGE_RESPONSE, data)
