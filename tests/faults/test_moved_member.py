"""A member restarts at a new peer address, and then runs `member update` itself, as Talos does."""

import shutil

import pytest

from etcdpy.testing.certificates import issue_certificates
from tests.support.cluster import Cluster, eventually, reserved_ports
from tests.support.v3 import call


@pytest.mark.parametrize("tls", [False, True], ids=["plain", "tls"])
def test_a_member_at_a_new_address_has_a_leader_and_updates_its_urls(tls, tmp_path):
    with Cluster(3, tls=tls) as cluster, reserved_ports(1) as (port,):
        moved, other = cluster.followers
        member_id = call(moved, "kv/put", {"key": "a"})["header"]["member_id"]
        url = f"{'https' if tls else 'http'}://127.0.0.2:{port}"
        if tls:  # the new certificate has only the new host
            for file in cluster.ca.parent.glob("ca*.pem"):
                shutil.copy(file, tmp_path)
            moved.command += [flag for flag in issue_certificates(tmp_path, ["127.0.0.2"]) if "--peer-" in flag]
        moved.command += [f"--listen-peer-urls={url}", f"--initial-advertise-peer-urls={url}"]
        moved.restart()
        eventually(lambda: "etcdctl member update" in other.log_text, "the advice in the log")
        call(moved, "cluster/member/update", {"ID": member_id, "peerURLs": [url]})
        for member in cluster.members:
            member.restart()
        assert [url] in [member["peerURLs"] for member in call(other, "cluster/member/list", {})["members"]]
