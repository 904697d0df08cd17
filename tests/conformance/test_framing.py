"""etcdpy may refuse more requests than etcd, but never executes one that etcd doesn't see, also behind a proxy."""

import base64
import contextlib
import json
import os
import random
import re
import socket

import pytest

from tests.support.cluster import HOST, Cluster
from tests.support.http1_proxies import proxy
from tests.support.programs import program
from tests.support.request_sequences import LAST, UNREAD_BYTES, Write, cut, sequence

from .servers import FLAGS

pytestmark = pytest.mark.long

EXAMPLES = int(os.environ.get("EXAMPLES", "15"))
SILENT_SECONDS = 2.0
"""A server may wait for the rest of a body that never comes."""


class V2:
    etcd_version, etcd_flags = None, ("--enable-v2=true",)

    @staticmethod
    def write(key):
        return Write(b"PUT", b"/v2/keys" + key.encode(), b"application/x-www-form-urlencoded", b"value=0\r\n\r\nabc")

    @staticmethod
    def written(member, prefix):
        nodes = member.get(prefix).json.get("node", {}).get("nodes", [])
        return [(node["key"], node["value"]) for node in sorted(nodes, key=lambda node: node["modifiedIndex"])]


class Gateway:
    etcd_version, etcd_flags = "3.7.5", ()

    @staticmethod
    def write(key):
        return Write(b"POST", b"/v3/kv/put", b"application/json", _json(key=key, value="abc").encode())

    @staticmethod
    def written(member, prefix):
        found = member.request("POST", "/v3/kv/range", _json(key=f"{prefix}/", range_end=f"{prefix}0")).json
        pairs = sorted(found.get("kvs", []), key=lambda pair: int(pair["mod_revision"]))
        return [(base64.b64decode(pair["key"]).decode(), pair["value"]) for pair in pairs]


def _json(**fields):
    return json.dumps({name: base64.b64encode(value.encode()).decode() for name, value in fields.items()})


@pytest.fixture(scope="module", params=[V2, Gateway], ids=["v2", "gateway"])
def api(request):
    return request.param


@pytest.fixture(scope="module")
def members(api):
    """etcd, and etcdpy with each lane."""
    etcd = [program("etcd", api.etcd_version), *api.etcd_flags, "--unsafe-no-fsync"]
    with (
        Cluster(1, program=etcd, flags=FLAGS) as real,
        Cluster(1, flags=[*FLAGS, "--fast-lane=on"]) as fast,
        Cluster(1, flags=[*FLAGS, "--fast-lane=off"]) as slow,
    ):
        yield [cluster.members[0] for cluster in (real, fast, slow)]


def send(port, pieces):
    """Returns the responses when the server has closed the connection, or is silent."""
    responses = b""
    with socket.create_connection((HOST, port), SILENT_SECONDS) as client:
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with contextlib.suppress(ConnectionError):
            for piece in pieces:
                client.sendall(piece)
        with contextlib.suppress(ConnectionError, TimeoutError):
            while piece := client.recv(1 << 16):
                responses += piece
    return responses


@pytest.mark.parametrize("way", ["direct", "haproxy", "nginx"])
def test_no_write_is_executed_that_etcd_does_not_see(api, members, way, tmp_path):
    with contextlib.ExitStack() as stack:
        ports = [
            one.port if way == "direct" else stack.enter_context(proxy(way, one.port, tmp_path)) for one in members
        ]
        in_etcd = in_etcdpy = 0
        for seed in range(EXAMPLES):
            dice, prefix = random.Random(f"{way} {seed}"), f"/{way}-{seed}"
            large = way == "direct"  # after an early response, a proxy keeps its client or not, by chance
            data = sequence(dice, lambda number, prefix=prefix: api.write(f"{prefix}/{number}"), large)
            pieces = cut(dice, data, 4)
            for port in ports:
                send(port, pieces)
            allowed, *lanes = [api.written(member, prefix) for member in members]
            for found in lanes:
                assert found == [pair for pair in allowed if pair in found], f"seed {seed}: {data!r}"
            in_etcd, in_etcdpy = in_etcd + len(allowed), in_etcdpy + min(map(len, lanes))
    assert in_etcdpy > in_etcd / 2 > 0, "a server that executes nothing would pass, too"


def test_empty_lines_and_unread_bodies_end_a_connection_where_they_do_in_etcd(api, members):
    def request(method, target, content_type, body, is_chunked=False):
        framing = b"Transfer-Encoding: chunked" if is_chunked else b"Content-Length: %d" % len(body)
        head = b"%b %b HTTP/1.1\r\nHost: localhost\r\nContent-Type: %b\r\n" % (method, target, content_type)
        return b"%b%b\r\n\r\n%b" % (head, framing, b"%x\r\n%b\r\n0\r\n\r\n" % (len(body), body) if is_chunked else body)

    version = (b"GET", b"/version", b"text/plain")
    writes = [request(*api.write("/lines")), request(b"POST", *api.write("/lines")[1:]), request(*version, b"")]
    cases = [one + lines for one in writes for lines in (b"\r\n", b"\n\r\r\n", b"\r\n\r\n\n")]
    cases += [request(*version, bytes(UNREAD_BYTES + more), chunks) for more in (-1, 0, 1) for chunks in (False, True)]
    for case in cases:
        responses = [send(member.port, [case + LAST]) for member in members]
        expected, *lanes = [re.findall(rb"HTTP/1.1 \d|Connection: close", one) for one in responses]
        assert lanes == [expected] * 2, (case[:150], len(case), case[-8:])
