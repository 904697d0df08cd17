"""gRPC, plain requests and websockets pass real proxies to a member with TLS, and curl gets HTTP/2."""

import asyncio
import contextlib
import json
import subprocess

import aiohttp
import pytest

from etcdpy.server.process.memory import CONNECTION_BYTES
from tests.support.cluster import HOST, Cluster, eventually, reserved_ports
from tests.support.http2 import Client, message
from tests.support.programs import program

TRAEFIK = """
http:
  routers:
    all: {rule: "PathPrefix(`/`)", service: store}
  services:
    store:
      loadBalancer: {serversTransport: trusting, servers: [{url: "https://MEMBER"}]}
  serversTransports:
    trusting: {rootCAs: [AUTHORITY], forwardingTimeouts: {readIdleTimeout: 10ms}}
"""
HAPROXY = """
defaults
    mode http
    timeout connect 10s
    timeout client 60s
    timeout server 60s
listen store
    bind PROXY
    option httpchk GET /health
    server one MEMBER ssl ca-file AUTHORITY alpn h2,http/1.1 check check-alpn h2
"""
NGINX = """
daemon off;
master_process off;
pid FOLDER/nginx.pid;
events {}
http {
    access_log off;
    client_body_temp_path FOLDER; proxy_temp_path FOLDER; fastcgi_temp_path FOLDER;
    uwsgi_temp_path FOLDER; scgi_temp_path FOLDER;
    server {
        listen PROXY http2;
        location / { grpc_pass grpcs://MEMBER; }
    }
}
"""


@pytest.fixture(scope="module")
def cluster():
    with Cluster(1, tls=True) as running:
        yield running


def curl(*arguments, body=b""):
    """The body of the response, and its status with the version of HTTP."""
    command = [program("curl"), "-sS", "--max-time", "20", "-w", "\n%{http_code} %{http_version}", *map(str, arguments)]
    found, _, status = subprocess.run(command, input=body, capture_output=True, check=False).stdout.rpartition(b"\n")
    return found, status.decode()


@contextlib.contextmanager
def proxy(name, cluster, folder):
    """Its URL, which has no TLS."""
    with reserved_ports(1) as (port,):
        address, file = f"{HOST}:{port}", folder / "proxy.yml"
        traefik = ["--global.checknewversion=false", "--global.sendanonymoususage=false"]
        traefik += [f"--entrypoints.web.address={address}", f"--providers.file.filename={file}"]
        text, flags = {
            "traefik": (TRAEFIK, traefik),
            "haproxy": (HAPROXY, ["-db", "-f", file]),
            "nginx": (NGINX, ["-e", "stderr", "-c", file]),
        }[name]
        values = {"PROXY": address, "MEMBER": f"{HOST}:{cluster.leader.port}", "FOLDER": folder}
        values["AUTHORITY"] = cluster.ca
        for word, value in values.items():
            text = text.replace(word, str(value))
        file.write_text(text)
        with subprocess.Popen([program(name), *flags]) as process:
            try:
                url = f"http://{address}"
                eventually(
                    lambda: curl("--http2-prior-knowledge", f"{url}/health")[1] == "200 2", "response through the proxy"
                )
                yield url
            finally:
                process.kill()


@contextlib.contextmanager
def following(*command):
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        try:
            yield process.stdout
        finally:
            process.kill()


@pytest.mark.parametrize("name", ["traefik", "haproxy", "nginx"])
def test_calls_and_plain_requests_pass_a_proxy(name, cluster, tmp_path):
    with proxy(name, cluster, tmp_path) as url:
        etcdctl = [program("etcdctl", "3.5.36"), f"--endpoints={url}"]
        index = cluster.leader.put("/first", value="1").node["modifiedIndex"]
        watch = f"{url}/v2/keys/{name}?wait=true&waitIndex={index}"
        with (
            following(*etcdctl, "watch", name, "--rev=1") as calls,
            following(program("curl"), "-sN", "--http2-prior-knowledge", watch) as poll,
        ):
            subprocess.run([*etcdctl, "put", name, "v3"], check=True, timeout=20)
            assert [calls.readline() for _ in range(3)] == [b"PUT\n", f"{name}\n".encode(), b"v3\n"]
            put = ["--http2-prior-knowledge", "-XPUT", "--data-binary", "@-", f"{url}/v2/keys/{name}"]
            assert curl(*put, body=b"value=" + b"x" * 500_000)[1] == "201 2"
            assert json.loads(poll.read())["node"]["value"] == "x" * 500_000
        assert b"etcd_server_has_leader 1" in curl("--http2-prior-knowledge", f"{url}/metrics")[0]


@pytest.mark.parametrize("name", ["traefik", "haproxy"])
def test_a_websocket_passes_a_proxy_that_prefers_http_2(name, cluster, tmp_path):
    async def first_response(url):
        async with aiohttp.ClientSession() as session, session.ws_connect(f"{url}/v3/watch") as socket:
            await socket.send_json({"create_request": {"key": "YQ=="}})
            return await socket.receive_json(timeout=20)

    with proxy(name, cluster, tmp_path) as url:
        assert asyncio.run(first_response(url))["result"]["created"]


def test_more_uploads_than_a_connection_has_memory_for_pass_haproxy(cluster, tmp_path):
    """It reads nothing that lies behind a stream without a window, so not the rest of the uploads that have memory."""
    request = message(b"\x0a\x80\x80\x40" + bytes(1 << 20))  # a key of 1 MiB: reading it needs no disk

    async def statuses(url):
        client = await Client.connect(int(url.rpartition(":")[2]))
        with contextlib.closing(client.transport):
            streams = [client.open("/etcdserverpb.KV/Range", request) for _ in range(2 * CONNECTION_BYTES >> 20)]
            return {(await client.ended(stream)).status for stream in streams}

    with proxy("haproxy", cluster, tmp_path) as url:
        assert asyncio.run(statuses(url)) == {(0, "")}


def test_curl_gets_http_2_unless_it_asks_for_http_1(cluster):
    url, trust = cluster.endpoints[0], ["--cacert", cluster.ca]
    assert curl(*trust, f"{url}/health")[1] == curl(*trust, "-I", f"{url}/ui/")[1] == "200 2"
    assert curl(*trust, "--http1.1", f"{url}/health")[1] == "200 1.1"
    assert curl(*trust, "-L", "--path-as-is", f"{url}/v2//keys")[1] == "200 2"
    upload = ["-XPUT", "--data-binary", "@-", f"{url}/v2/keys/large"]
    assert curl(*trust, *upload, body=b"value=" + b"x" * 1_000_000)[1] == "201 2"
    assert curl(*trust, *upload, body=b"value=" + b"x" * 5_000_000)[1] == "413 2"
    snapshot, status = curl(*trust, "-XPOST", f"{url}/snapshot?format=etcd")
    assert (len(snapshot) > 1_000_000, status) == (True, "200 2")


def test_urls_for_http_and_for_grpc_keep_their_jobs_with_http_2():
    with reserved_ports(1) as (port,):
        http = f"https://{HOST}:{port}"
        with Cluster(1, tls=True, flags=[f"--listen-client-http-urls={http}"]) as cluster:
            grpc, trust = cluster.endpoints[0], ["--cacert", cluster.ca]
            call = ["-H", "content-type: application/grpc", "--data-binary", "@-"]
            check = "/grpc.health.v1.Health/Check"
            assert [curl(*trust, f"{url}/v2/keys")[1] for url in (http, grpc)] == ["200 2", "400 2"]
            assert [curl(*trust, f"{url}/health")[1] for url in (http, grpc)] == ["200 2", "200 2"]
            assert [curl(*trust, *call, url + check, body=bytes(5))[1] for url in (http, grpc)] == ["404 2", "200 2"]
