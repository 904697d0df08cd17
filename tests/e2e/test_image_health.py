"""The health check of the Dockerfile, without Docker."""

import subprocess
import sys
from pathlib import Path

from tests.support.cluster import Cluster, clean_environment

CHECK = (Path(__file__).parents[2] / "Dockerfile").read_text().partition("HEALTHCHECK")[2].partition("CMD ")[2]


def is_healthy(member):
    variables = {"ETCDCTL_ENDPOINTS": member.endpoint, "PATH": f"{Path(sys.executable).parent}:/usr/bin:/bin"}
    return subprocess.run(["sh", "-c", CHECK], env=clean_environment() | variables, cwd="/").returncode == 0


def test_a_member_is_healthy_only_with_a_majority():
    with Cluster(2) as cluster:
        first, second = cluster.members
        assert is_healthy(first)
        second.kill()
        assert not is_healthy(first)


def test_a_member_that_wants_a_password_is_healthy():
    with Cluster(1, flags=["--auth-guest=none", "--bcrypt-cost=4"]) as cluster:
        [member] = cluster.members
        member.request("PUT", "/v2/auth/users/root", '{"user":"root","password":"secret"}')
        assert member.request("PUT", "/v2/auth/enable").status == 200
        assert is_healthy(member)


def test_a_member_without_v2_is_healthy():
    with Cluster(1, flags=["--enable-v2=false"]) as cluster:
        assert is_healthy(cluster.members[0])
