"""The end of a TLS connection, as socat sees it."""

import re
import subprocess

import pytest

from etcdpy.testing import Cluster
from tests.support.http_fakes import request_bytes
from tests.support.programs import program


@pytest.fixture(scope="module")
def member():
    with Cluster(1, tls=True) as cluster:
        yield cluster.members[0]


@pytest.mark.parametrize("shut", ["", ",shut-down"], ids=["close_notify", "FIN"])
def test_socat_gets_all_responses_after_its_half_close(member, shut):
    address = f"OPENSSL:{member.endpoint.removeprefix('https://')},verify=0{shut}"
    requests = request_bytes("PUT", "/v2/keys/a", "value=1", closes=False) * 20
    done = subprocess.run(
        [program("socat"), "-t60", "-", address], input=requests, capture_output=True, timeout=30, check=True
    )
    assert len(re.findall(rb"HTTP/1.1 20[01]", done.stdout)) == 20
