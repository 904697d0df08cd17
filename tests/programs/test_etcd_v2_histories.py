"""The import gives etcd's v2 requests the results that the real etcd 3.4 or 3.5 gave them."""

import json
from random import Random
from urllib.parse import urlencode

import pytest

from etcdpy.testing.ports import reserved_ports
from tests.programs.test_etcd_directory import refusal, start, start_etcdpy, v2_state
from tests.support.cluster import eventually
from tests.support.etcd_data import VERSIONS, Api, etcd, tool


def start_etcd(member, version, *flags):
    member.command[0] = tool("etcd", version)
    member.command += ["--enable-v2", *flags]
    start(member)
    eventually(lambda: member.request("GET", "/version").json["etcdcluster"][:3] == version[:3], "the version")


def random_request(member, dice):
    path = "/" + "/".join(dice.choices("abc", k=dice.choice((0, 1, 1, 2, 2, 2, 3))))
    index = json.loads(member.get(path).body).get("node", {}).get("modifiedIndex", 1)
    choices = {
        "value": (0.5, "xy"),
        "dir": (0.25, ["true"]),
        "ttl": (0.4, ["", 0, 3000, 4000, 5000]),
        "refresh": (0.15, ["true"]),
        "recursive": (0.3, ["true"]),
        "prevExist": (0.4, ["true", "true", "false"]),
        "prevValue": (0.1, "xy"),
        "prevIndex": (0.25, [index, index, index + 1]),
    }
    form = {name: dice.choice(values) for name, (chance, values) in choices.items() if dice.random() < chance}
    [method] = dice.choices(("PUT", "DELETE", "POST"), (12, 4, 1))
    member.request(method, f"/v2/keys{path}?{urlencode(form)}")


@pytest.mark.parametrize("version", VERSIONS[:2])
@pytest.mark.parametrize("seed", range(2))
def test_a_random_history(version, seed):
    dice = Random(seed)
    with reserved_ports(5) as ports, etcd(version, start=False) as cluster:
        [member] = cluster.members
        start_etcd(member, version, f"--snapshot-count={(10_000, 300)[seed % 2]}")
        for step in range(600):
            random_request(member, dice)
            if dice.random() < 0.005 and ports:
                added = Api(member).do(
                    "cluster/member/add", peerURLs=[f"http://127.0.0.1:{ports.pop()}"], isLearner=True
                )
                Api(member).do("cluster/member/remove", ID=added["member"]["ID"])
            if step == 400:
                member.restart()
        member.put("/last", value="x", ttl="0")
        eventually(lambda: member.get("/last").status == 404, "the end of all short TTLs")
        member.put("/index", value="x")
        expected = v2_state(member)[0]
        member.kill()
        start_etcdpy(member)
        assert v2_state(member)[0] == expected


def swap_after_a_directory_update(member):
    member.put("/directory", dir="true")
    member.put("/directory", dir="true", ttl="3000", prevExist="true")
    index = member.put("/key", value="old").node["modifiedIndex"]
    assert member.put("/key", value="new", prevIndex=str(index)).status == 200


@pytest.mark.parametrize("updated_by", VERSIONS[:2])
def test_a_log_of_both_versions_is_refused_only_if_they_gave_an_entry_different_results(updated_by):
    with etcd("3.4", start=False) as cluster:
        [member] = cluster.members
        for version in VERSIONS[:2]:
            start_etcd(member, version)
            member.put(f"/{version}", value="x")
            if version == updated_by:
                swap_after_a_directory_update(member)
            expected = v2_state(member)[0]
            member.stop()
        if updated_by == "3.4":
            assert "--snapshot-count=1" in refusal(member)
            start_etcd(member, version, "--snapshot-count=1")
            Api(member).do("kv/put", key=b"any")
            member.stop()
        start_etcdpy(member)
        assert v2_state(member)[0] == expected
