"""nginx with its defaults, which rewrite `Host` and drop `Upgrade`: before a client port, and between members."""

import re
import sys
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection
from random import Random

import pytest

from tests.support.cluster import HOST, Cluster, eventually
from tests.support.etcd_data import NO_FSYNC, Api
from tests.support.http1_proxies import proxy

WITH_SHORT_LOG = """
import functools, runpy
from etcdpy.server.member import server
server.StorageConfig = functools.partial(server.StorageConfig, catch_up_entries=1)
runpy.run_module("etcdpy", run_name="__main__")
"""


@pytest.fixture(scope="module")
def gateway(tmp_path_factory):
    with (
        Cluster(1, flags=["--host-whitelist=*,listed.example"]) as cluster,
        proxy("nginx", cluster.members[0].port, tmp_path_factory.mktemp("nginx"), settings="") as port,
    ):
        yield port


@pytest.mark.parametrize(
    ("origin", "site", "status"),
    [
        ("https://app.example", "same-origin", 200),
        ("http://localhost:8080", "same-origin", 200),
        ("http://app.localhost", "same-origin", 200),
        ("http://[::1]:8080", "same-origin", 200),
        ("http://listed.example", "same-origin", 200),
        ("http://rebound.example", "same-origin", 403),
        ("http://rebound.example", "", 403),
        ("null", "same-origin", 403),
        ("https://app.example", "same-site", 403),
        ("https://app.example", "", 403),
        ("http://localhost:8080", "cross-site", 403),
    ],
)
def test_only_a_page_behind_the_same_proxy_may_write(gateway, origin, site, status):
    with closing(HTTPConnection(HOST, gateway)) as connection:
        connection.request("POST", "/v3/kv/put", '{"key": "YQ=="}', {"Origin": origin, "Sec-Fetch-Site": site})
        assert connection.getresponse().status == status


@contextmanager
def members_behind_nginx(count, folder, settings, program=None):
    with (
        Cluster(count, flags=[NO_FSYNC, "--snapshot-count=10"], program=program, start=False) as cluster,
        ExitStack() as proxies,
    ):
        urls = {}
        for member in cluster.members:
            port = proxies.enter_context(proxy("nginx", member.peer_url.rpartition(":")[2], folder, settings))
            urls[member.name] = f"http://{HOST}:{port}"
        for member in cluster.members:
            member.command.append(f"--initial-advertise-peer-urls={urls[member.name]}")
            member.command.append(f"--initial-cluster={','.join(map('='.join, urls.items()))}")
            member.start()
        yield cluster


def advised_settings(member, message):
    pattern = f"{message}.*proxy.*For nginx, set `(.*)`.*sidecar"
    return eventually(lambda: re.search(pattern, member.log_text), "advice", 10)[1]


def test_the_settings_in_the_warning_let_messages_and_snapshots_pass(tmp_path):
    with members_behind_nginx(2, tmp_path, "") as cluster:
        settings = advised_settings(cluster.members[0], "peer rejected our connection")
        assert advised_settings(cluster.members[1], "peer connection rejected") == settings
    with members_behind_nginx(3, tmp_path, settings, [sys.executable, "-c", WITH_SHORT_LOG]) as cluster:
        cluster.start()
        (behind := cluster.followers[0]).kill()
        api = Api(cluster.leader)
        for number in range(25):
            api.do("kv/put", key=b"%d" % number, value=Random(number).randbytes(100_000))
        eventually(lambda: api.do("kv/put", key=b"a") and api.member.log_text.count("snapshot made") > 2, "snapshots")
        cluster.start()
        eventually(lambda: "snapshot received" in behind.log_text, "snapshot")
        eventually(lambda: any("snapshot sent" in member.log_text for member in cluster.members), "its response")


def test_a_proxy_that_refuses_the_upgrade_itself_is_named(tmp_path):
    with members_behind_nginx(2, tmp_path, "if ($http_upgrade) { return 403; }") as cluster:
        assert advised_settings(cluster.members[0], "403 Forbidden")
