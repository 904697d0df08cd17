"""The end of a request of HTTP/1.1, as real proxies and clients see it."""

import base64
import contextlib
import re
import socket
import subprocess
import time

import pytest

from tests.support.cluster import HOST, Cluster
from tests.support.http1_proxies import proxy
from tests.support.http_fakes import FORM, request_bytes
from tests.support.programs import program

BYTES_PER_SECOND = 2_000_000
PIECE_BYTES = 50_000
UPLOADS = {
    "v2": ("PUT", "/v2/keys/large", b"value=" + b"x" * 4_000_000),
    "gateway": ("POST", "/v3/kv/put", b'{"key":"YQ==","value":"%b"}' % base64.b64encode(bytes(3_000_000))),
}
REFUSALS = {"v2": b"request body is larger than", "gateway": b"request is too large"}


@pytest.fixture(scope="module")
def plain():
    with Cluster(1) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def tls():
    with Cluster(1, tls=True) as cluster:
        yield cluster


@pytest.mark.parametrize("name", ["haproxy", "nginx"])
def test_a_body_whose_length_has_19_digits_is_no_request_behind_a_proxy(name, plain, tmp_path):
    put = request_bytes("PUT", f"/v2/keys/{name}", "value=1", closes=False)
    first = request_bytes("GET", "/version", headers=f"Content-Length: {len(put):019}\r\n", closes=False)
    with proxy(name, plain.leader.port, tmp_path) as port, socket.create_connection((HOST, port), 20) as client:
        client.sendall(first + put + request_bytes("GET", f"/v2/keys/{name}?quorum=true"))
        responses = b"".join(iter(lambda: client.recv(1 << 16), b""))
    assert re.findall(rb"HTTP/1.1 (\d+)", responses) == [b"200", b"404"]
    assert plain.leader.get(f"/{name}", quorum="true").status == 404


def with_curl(cluster, method, path, body):
    """Without `Expect`, it begins to send at once."""
    command = [program("curl"), "-sS", "--http1.1", "--max-time", "30", "--limit-rate", str(BYTES_PER_SECOND)]
    command += ["-H", "Expect:", "-X", method, "--data-binary", "@-", cluster.endpoints[0] + path]
    trust = ["--cacert", cluster.ca] if cluster.ca else []
    return subprocess.run([*command, *trust], input=body, stdout=subprocess.PIPE, check=True).stdout


def with_http_client(cluster, method, path, body):
    """It reads nothing before it has sent everything."""

    def slowly():
        for at in range(0, len(body), PIECE_BYTES):
            yield body[at : at + PIECE_BYTES]
            time.sleep(PIECE_BYTES / BYTES_PER_SECOND)

    with contextlib.closing(cluster.leader.connection()) as connection:
        connection.request(method, path, slowly(), {"Content-Type": FORM, "Content-Length": str(len(body))})
        return connection.getresponse().read()


@pytest.mark.parametrize("api", UPLOADS)
@pytest.mark.parametrize("client", [with_curl, with_http_client])
@pytest.mark.parametrize("transport", ["plain", "tls"])
def test_a_slow_upload_that_is_too_large_reads_its_refusal(transport, client, api, request):
    assert REFUSALS[api] in client(request.getfixturevalue(transport), *UPLOADS[api])
