"""The members of a new cluster find each other with `--discovery-token`."""

import pytest

from etcdpy.server.config.config import parse
from etcdpy.server.member.discovery import DiscoveryFailed, discover
from tests.support.certificates import Authority
from tests.support.cluster import Cluster, eventually

TOP = "/_etcd/registry/t"
SIZE = f"{TOP}/_config/size"


def test_members_wait_for_the_store_and_each_other_and_later_start_without_it():
    with Cluster(1) as service, Cluster(3, start=False) as cluster, service.client_v3() as store:
        store.put(SIZE, "2")
        first, second, late = cluster.members
        for member in cluster.members:
            member.command += [
                "--initial-cluster=",
                "--discovery-token=t",
                f"--discovery-endpoints={service.endpoints[0]}",
                "--discovery-keepalive-time=100ms",
                "--discovery-keepalive-timeout=200ms",
            ]
        first.start()
        eventually(lambda: "waiting for peers" in first.log_text, "registration")
        service.kill()
        eventually(lambda: "retry connecting" in first.log_text, "retry")
        service.start()
        cluster.members = first, second
        cluster.start()
        with cluster.client_v3() as founded:
            expected = {f"{TOP}/members/{one.id}": f"{one.name}={one.peer_urls[0]}" for one in founded.members()}
        late.start()
        assert late.wait() == 1
        assert "discovery: cluster is full" in late.log_text
        assert {item.key: item.text for item in store.get_prefix(f"{TOP}/members")} == expected
        service.kill()
        first.restart()
        assert first.put("/a", value="b").status == 201


def test_a_store_with_tls_and_users_and_what_may_be_wrong_in_it(tmp_path):
    authority = Authority(tmp_path)
    cert, key = authority.issue("nobody").files
    with (
        Cluster(1, tls=True, flags=["--bcrypt-cost=4"]) as service,
        service.client_v3(cert=cert, key=key, username="root", password="a:b") as store,
    ):
        with service.client_v3() as anonymous:
            anonymous.call("Auth.UserAdd", name="root", password="a:b")
            anonymous.call("Auth.UserGrantRole", user="root", role="root")
            anonymous.call("Auth.AuthEnable")
        [member] = service.members
        member.stop()
        member.command += ["--client-cert-auth", f"--trusted-ca-file={authority.path}"]
        member.start()

        def members(*more):
            flags = (
                "token=t",
                f"endpoints={member.endpoint.partition('//')[2]}",
                f"cert={cert}",
                f"key={key}",
                f"cacert={service.ca}",
                "user=root:a:b",
                *more,
            )
            return sorted(discover(parse([f"--discovery-{flag}" for flag in flags], {})).initial_cluster)

        with pytest.raises(DiscoveryFailed, match="discovery: size key not found"):
            members()
        for size, other, text in (
            ("0", "", "size key is bad"),
            ("two", "", "size key is bad"),
            ("2", "b=nowhere", "invalid peer URL"),
            ("2", "default=http://127.0.0.1:1", "its own --name"),
        ):
            store.put(SIZE, size)
            store.put(f"{TOP}/members/1", other)
            with pytest.raises(DiscoveryFailed, match=text):
                members()
        store.put(f"{TOP}/members/1", "b=http://127.0.0.1:1")
        assert (
            members("user=root", "password=a:b") == members("cacert=", "insecure-skip-tls-verify") == ["b", "default"]
        )
        with pytest.raises(DiscoveryFailed, match="invalid user ID or password"):
            members("user=root:wrong")
