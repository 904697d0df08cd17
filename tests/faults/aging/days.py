"""What one day brings to a cluster of three members with mutual TLS and authentication. Each name is new."""

from __future__ import annotations

import asyncio
import dataclasses
import json
import shutil
import time
from base64 import b64encode

import aiohttp

from cluster.process.runtime import real_runtime
from etcdpy.base.golang.url import Url
from etcdpy.server.config.token_options import jwt_options
from tests.support.certificates import Authority
from tests.support.grpc_client import GrpcClient, GrpcError
from tests.support.https_cluster import change, peer_settings, secured, with_https_url
from tests.support.in_process import MemberProcess
from tests.support.jwt_keys import write_keys
from tests.support.ports import free_ports
from tests.support.waiting import until

DAY_NS = 86_400 * 10**9
TERMS_A_DAY = 8
CHECKPOINTS_A_DAY = 6
ROOT = {"name": "root", "password": "secret"}
PERMISSION_DENIED = 7


def text(value):
    return b64encode(value.encode()).decode()


class Days:
    def __init__(self, directory):
        self.number = 0
        self.authority = Authority(directory / "pki")
        self.https_urls = {}
        self._directory = directory
        self._operator = self.authority.issue("root")

    def runtime(self, loop):
        """Cluster time gains a day with each `pass_one`. Timeouts keep the real clock."""
        return real_runtime(loop)._replace(
            monotonic_ns=lambda: time.monotonic_ns() + self.number * DAY_NS,
            wall_ns=lambda: time.time_ns() + self.number * DAY_NS,
        )

    # The first day

    def prepare(self, member):
        """The last member issues JWTs, so that one run has both kinds of tokens."""
        secured(member)
        self.https_urls[member.name] = with_https_url(member, *free_ports(1))
        cert_file, key_file = self.authority.expired("server").files
        change(member, **peer_settings(self.authority, "peer"), cert_file=cert_file, key_file=key_file)
        change(member, trusted_ca_file=str(self.authority.path), client_cert_auth=True)
        change(member, bcrypt_cost=4, auth_token_ttl=300, unsafe_no_fsync=True, snapshot_count=40, watch_history=10)
        change(member, auto_compaction_mode="periodic", auto_compaction_retention=(0, 3600.0))
        change(member, election_timeout_ms=3000, heartbeat_interval_ms=100, strict_reconfig_check=False)
        if member.name == "m2":
            key = write_keys(self._directory, "ES256")[0]
            change(member, jwt=jwt_options(f"jwt,sign-method=ES256,priv-key={key}"), auth_token_max_age=300.0)

    async def begin(self, cluster):
        self.cluster = cluster
        self.members = list(cluster.members)
        first = self.members[0]
        await self.v3(first, "auth/user/add", ROOT)
        await self.v3(first, "auth/user/grant", {"user": "root", "role": "root"})
        await self.v3(first, "auth/enable", {})
        await self.v2(first, "PUT", "auth/users/root", json={"user": "root", "password": "secret"})
        await self.v2(first, "PUT", "auth/enable")
        await cluster.settle()

    # Requests

    async def v3(self, member, path, request, token=None):
        headers = {"User-Agent": f"program/{self.number}", **({"Authorization": token} if token else {})}
        async with self.cluster.session.post(f"{member.url}/v3/{path}", json=request, headers=headers) as response:
            assert response.status == 200, (path, await response.text())
            return json.loads(await response.read())

    async def log_in(self, member, user=ROOT):
        return (await self.v3(member, "auth/authenticate", user))["token"]

    async def v2(self, member, method, path, user="root", **options):
        headers = {"Authorization": "Basic " + text(f"{user}:secret")}
        async with self.cluster.session.request(
            method, f"{member.url}/v2/{path}", headers=headers, **options
        ) as response:
            assert response.status < 300, (path, await response.text())

    async def metrics(self, member):
        async with self.cluster.session.get(
            f"{member.url}/metrics", headers={"Authorization": "Basic " + text("root:secret")}
        ) as response:
            assert response.status == 200
            return await response.text()

    # Each day

    async def pass_one(self):
        """A heartbeat that is under way at the jump arrives a day late, and sets its follower back by a day. So all
        members get a write with the new time before one of them issues a token or is elected."""
        self.number += 1
        self._renew_certificates()
        await self.v2(self.members[0], "PUT", "keys/today", data={"value": str(self.number)})
        await self.cluster.settle()
        member, token = self.members[self.number % 3], await self.log_in(self.members[0])
        await self._replace_lease(token)
        await self._elect()
        await self._users_come_and_go(member, token)
        await self._strangers_call(member)
        await self._make_checkpoints(token)

    def _renew_certificates(self):
        """They expire so soon that the members warn, and each at another second."""
        for name in ("server", "peer"):
            self.authority.issue(name, days=1 + self.number / 1000)
        self.authority.revoke()

    async def _elect(self):
        for _ in range(TERMS_A_DAY):
            await self.cluster.settle()
            node = self.cluster.leader.server.node
            term = node.term
            successor = self.cluster.followers[term % 2].server
            await until(lambda: node.term > term or not node.transfer_leadership(successor.replica.id), "new term")  # noqa: B023
        await self.cluster.settle()

    async def add_and_remove_a_member(self):
        leader = self.cluster.leader
        client, peer = (
            Url(scheme, "127.0.0.1", port) for scheme, port in zip(("http", "https"), free_ports(2), strict=True)
        )
        request = {"peerURLs": [str(peer)], "isLearner": True}
        added = (await self.v3(leader, "cluster/member/add", request, await self.log_in(leader)))["member"]
        name = f"visitor-{self.number}"
        config = dataclasses.replace(
            leader.config,
            name=name,
            data_dir=str(self._directory / name),
            listen_client_urls=(client,),
            advertise_client_urls=(client,),
            listen_peer_urls=(peer,),
            initial_advertise_peer_urls=(peer,),
            initial_cluster={**leader.config.initial_cluster, name: (str(peer),)},
            initial_cluster_state="existing",
        )
        await self.cluster.settle()
        visitor, id = MemberProcess(config, self.cluster.session), int(added["ID"])
        await visitor.start()
        try:
            nodes = [member.server.node for member in self.members]
            await until(
                lambda: all(node.membership.get(id).has_started and id in node.reachable() for node in nodes),
                "new member",
            )
            await self.v3(leader, "cluster/member/remove", {"ID": added["ID"]}, await self.log_in(leader))
            await self.cluster.settle()
        finally:
            await visitor.stop()
        await asyncio.to_thread(shutil.rmtree, config.data_dir)

    async def _users_come_and_go(self, member, token):
        first = self.members[0]
        name = f"user-{self.number}-{member.name}"
        user, key = {"name": name, "password": "secret"}, text(f"/{name}")
        for path, request in (
            ("user/add", user),
            ("role/add", {"name": name}),
            ("role/grant", {"name": name, "perm": {"permType": "READWRITE", "key": key}}),
            ("user/grant", {"user": name, "role": name}),
        ):
            await self.v3(first, f"auth/{path}", request, token)
        await self.cluster.settle()
        for one in self.members:
            await self.log_in(one, user)  # never used
            await self.v3(one, "kv/range", {"key": key}, await self.log_in(one, user))
        await self.v3(first, "auth/user/delete", {"name": name}, token)
        await self.v3(first, "auth/role/delete", {"role": name}, token)
        await self.v2(member, "PUT", f"auth/users/{name}", json={"user": name, "password": "secret", "roles": ["root"]})
        await self.v2(member, "PUT", f"keys/{name}", name, data={"value": "1"})
        await self.v2(member, "DELETE", f"keys/{name}", name)
        await self.v2(member, "DELETE", f"auth/users/{name}")

    async def _strangers_call(self, member):
        """From a new address, and on a connection that stays open all year."""
        new, address = f"{self.number}-{member.name}", f"127.1.{self.number >> 8}.{self.number & 255}"
        headers = {"User-Agent": f"scanner/{new}", "Client-Api-Version": f"4.{self.number}"}
        paths = (
            f"/{new}",
            f"/v2/keys/{new}",
            f"/v2/members/{new}",
            f"/v2/auth/users/{new}",
            f"/v3/{new}",
            f"/readyz/{new}",
        )
        async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(local_addr=(address, 0))) as passing:
            for session in (passing, self.cluster.session):
                for path in paths:
                    method = "GET" if session is passing else "DELETE"
                    async with session.request(method, member.url + path, headers=headers) as response:
                        await response.read()
        for method in (f"X{self.number}", "PATCH"):
            async with self.cluster.session.request(method, f"{member.url}/v2/keys/{new}") as response:
                assert response.status >= 400
        await asyncio.to_thread(self._call_with_certificate, member, new)

    def _call_with_certificate(self, member, name):
        """The handshake proves that the member has its renewed certificate. The name is no user's."""
        issued = self.authority.issue(f"service-{name}")
        options = [("grpc.primary_user_agent", f"service/{name}")]
        with GrpcClient(self.https_urls[member.name], None, self.authority.path, *issued.files, options) as client:
            try:
                client.call("Range", {"key": b"a"}, metadata=[("client-api-version", f"4.{self.number}")])
            except GrpcError as error:
                assert error.code == PERMISSION_DENIED  # noqa: PT017
            else:
                raise AssertionError("a stranger has read a key")

    async def _replace_lease(self, token):
        member = self.members[0]
        await self.v3(member, "lease/grant", {"ID": self.number, "TTL": 100 * 86_400}, token)
        await self.v3(member, "kv/put", {"key": text(f"/leased/{self.number}"), "lease": self.number}, token)
        if self.number > 1:
            await self.v3(member, "lease/revoke", {"ID": self.number - 1}, token)

    async def _make_checkpoints(self, token):
        """Each is a snapshot and a new WAL file on each member."""
        first = self.members[0]
        for _ in range(CHECKPOINTS_A_DAY):
            put = await self.v3(first, "kv/put", {"key": text("/day"), "value": text(str(self.number))}, token)
            await self.cluster.settle()
            results = []
            for member in self.members:
                member.server.replica.checkpoints.ask(results.append)
            await until(lambda: len(results) == len(self.members), "checkpoints")  # noqa: B023
            assert results == [None] * len(self.members)
        await self.v3(first, "kv/compaction", {"revision": put["header"]["revision"], "physical": True}, token)
