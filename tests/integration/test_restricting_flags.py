"""Flags that close a way into etcd close it here, too."""

import asyncio
import dataclasses

import pytest

from etcdpy.server.config.config import parse
from etcdpy.server.config.flags import ConfigError
from tests.support import in_process
from tests.support.grpc_client import GrpcClient, GrpcError
from tests.support.ports import free_port


async def call(url, name, request=None, token=None):
    with GrpcClient(url, token) as client:
        return await asyncio.to_thread(client.call, name, request)


@pytest.mark.parametrize("fast_lane", [True, False])
def test_with_urls_for_http_each_url_serves_only_its_protocol(fast_lane, tmp_path):
    http = f"http://127.0.0.1:{free_port()}"

    async def scenario(cluster):
        (member,) = cluster.members
        grpc, before = member.url, member.config
        flags = [f"--{name}-client-urls={grpc}" for name in ("listen", "advertise")]
        parsed = parse([*flags, f"--listen-client-http-urls={http}"], {})
        urls = {name: getattr(parsed, name) for name in ("listen_client_urls", "listen_client_http_urls")}
        await member.stop()
        member.config = dataclasses.replace(before, **urls)
        await member.start()

        for method, path in (("PUT", "/v2/keys/a"), ("POST", "/v3/kv/put"), ("POST", "/snapshot"), ("GET", "/metrics")):
            answer = await member.request(method, path)
            assert (answer.status, b"--listen-client-http-urls" in answer.body) == (400, True)
        with pytest.raises(GrpcError):
            await call(http, "Status")
        await cluster.settle()
        for path in ("/health", "/livez", "/readyz", "/version"):
            assert (await member.request("GET", path)).status == 200
        member.url = http
        assert (await member.put("/a", value="1")).status == 201
        assert await call(grpc, "Put", {"key": b"a"})

    in_process.run(tmp_path, scenario, size=1, fast_lane=fast_lane)


def test_an_address_cannot_be_for_only_http_and_for_only_grpc():
    with pytest.raises(ConfigError, match="already has the address of http://localhost:2379"):
        parse(["--listen-client-http-urls=http://localhost:2379"], {})


def test_without_a_kind_of_token_no_password_logs_in(tmp_path):
    async def scenario(cluster):
        url, root = cluster.members[0].url, {"name": "root", "password": "secret"}
        await call(url, "UserAdd", root)
        await call(url, "UserGrantRole", {"user": "root", "role": "root"})
        await call(url, "AuthEnable")
        with pytest.raises(GrpcError, match="authentication failed"):
            await call(url, "Authenticate", root)

    max_age = parse(["--auth-token="], {}).auth_token_max_age
    in_process.run(tmp_path, scenario, size=1, bcrypt_cost=4, auth_token_max_age=max_age)
