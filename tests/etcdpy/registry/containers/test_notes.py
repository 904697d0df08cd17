"""DNS knows the IPv6 address and the plain names of a container, also where its entry has no room for them."""

import asyncio
import json
from dataclasses import replace

import pytest

from etcdpy.registry import system
from etcdpy.registry.containers.entries import Entries, Layout
from etcdpy.registry.formats import Format
from etcdpy.registry.v3.layouts import V3Layout
from tests.etcdpy.cli.test_dns import dns_server
from tests.etcdpy.registry.containers.test_foreign_containers import INTERNAL, RULES, inspected, instances

WEB = "web.services.internal"


def dual_stack(**fields):
    document = inspected(**fields)
    document["NetworkSettings"]["Networks"]["bridge"]["GlobalIPv6Address"] = "fd00::2"
    return document


def test_dns_follows_the_notes_of_a_registrar(member, etcd):
    async def scenario(server):
        async def expect(name, answer, kind="A"):
            await asyncio.to_thread(server.wait_for, name, answer, kind)

        async with member.async_client() as client:
            entries = Entries(client, Layout("/services"))
            entries.may_refresh.set()
            await entries.begin("daemon", [])
            await entries.update(instances(dual_stack(), rules=INTERNAL))
            await expect(WEB, {"fd00::2"}, "AAAA")
            assert server.ask(WEB) == {"172.17.0.2"}
            assert [one.value for one in etcd.ls("/services/web")] == ["172.17.0.2:80"], "as 0.5.0 reads it"
            await entries.update(instances(inspected(), rules=INTERNAL))
            await expect(WEB, set(), "AAAA")
            ports = {"80/tcp": [":80"], "53/udp": [":53"]}
            await entries.update(instances(inspected("front", ports, ["SERVICE_NAME=shop", "SERVICE_ID=1"])))
            for name in ("front", "shop", "shop-80"):
                await expect(f"{name}.services.internal", {"10.0.0.1"})
            await entries.close()

    with dns_server(member.endpoints) as server:
        asyncio.run(scenario(server))


@pytest.mark.parametrize(
    ("container", "bindings", "ipv6"),
    [
        (dual_stack, ["0.0.0.0:80", ":::80"], "fd00::1"),
        (dual_stack, ["0.0.0.0:80"], ""),
        (dual_stack, ["0.0.0.0:80", ":::81", "::1:80"], ""),
        (inspected, ["0.0.0.0:80", ":::80"], ""),
        (inspected, ["10.0.0.1:80", "fd00::7:80"], "fd00::7"),
    ],
)
def test_the_ipv6_address_of_a_published_port(container, bindings, ipv6):
    (one,) = instances(container(ports={"80/tcp": bindings}), rules=replace(RULES, ipv6="fd00::1"))
    assert (one.address, one.notes.ipv6) == ("10.0.0.1", ipv6)


def test_the_host_s_ipv6_address_is_a_lasting_one_of_the_same_interface(monkeypatch, tmp_path):
    lines = [(1, "00 80 eth1"), (2, "20 80 eth0"), (3, "00 01 eth0"), (4, "00 80 eth0")]
    (tmp_path / "file").write_text("".join(f"fd{number:030x} 02 40 {rest}\n" for number, rest in lines))
    monkeypatch.setattr(system, "IPV6_ADDRESSES_FILE", tmp_path / "file")
    monkeypatch.setattr(system, "_interfaces", lambda: [("10.0.0.1", "eth0")])
    assert (system.ipv6_beside("10.0.0.1"), system.ipv6_beside("10.0.0.2")) == ("fd00::4", "")


def test_coredns_gets_both_addresses():
    (one,) = instances(dual_stack(), rules=INTERNAL)
    entries = dict(V3Layout(frozenset({Format.COREDNS})).entries(one))
    assert [json.loads(value)["host"] for value in entries.values()] == ["172.17.0.2", "fd00::2"]


def test_the_name_of_a_critical_service_does_not_answer_with_another_port_of_its_container():
    ports, env = {"80/tcp": [":80"], "90/tcp": [":90"]}, ["SERVICE_80_NAME=web", "SERVICE_90_NAME=metrics"]
    assert [one.notes.names for one in instances(inspected("web", ports, env))] == [(), ()]
