"""etcd decides about the set-ups of certificates as our tests expect."""

import subprocess
import time
import urllib.request

import pytest

from tests.support.certificate_cases import ACCEPTED, REFUSED
from tests.support.certificates import Authority
from tests.support.ports import free_ports
from tests.support.programs import program


def answers(url, context=None):
    try:
        with urllib.request.urlopen(url, timeout=10, context=context):
            return True
    except OSError:
        return False


@pytest.mark.parametrize("case", [*ACCEPTED, *REFUSED])
def test_etcd_decides_in_the_same_way(case, tmp_path):
    servers = Authority(tmp_path / "servers")
    cert_file, key_file = servers.issue("server").files
    ca_file, shown = case(Authority(tmp_path))
    secure, plain, peer = (f"127.0.0.1:{port}" for port in free_ports(3))
    flags = [
        *(f"--cert-file={cert_file}", f"--key-file={key_file}", f"--trusted-ca-file={ca_file}"),
        *(f"--listen-client-urls=https://{secure},http://{plain}", f"--advertise-client-urls=http://{plain}"),
        *(f"--listen-peer-urls=http://{peer}", "--heartbeat-interval=10", "--election-timeout=50", "--unsafe-no-fsync"),
    ]
    with subprocess.Popen([program("etcd", "3.5.36"), *flags], cwd=tmp_path, stderr=subprocess.DEVNULL) as etcd:
        try:
            while not answers(f"http://{plain}/version"):
                assert etcd.poll() is None
                time.sleep(0.02)

            assert answers(f"https://{secure}/version", servers.client(shown)) == (case in ACCEPTED)
        finally:
            etcd.kill()
