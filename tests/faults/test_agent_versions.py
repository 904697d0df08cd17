"""Agents of this version and of earlier releases serve each other."""

import json
import shutil
import sys

import pytest

from etcdpy.agent.trust.entries import read_entries
from tests.faults.test_agent import SECONDS, agents, pytestmark  # noqa: F401
from tests.faults.test_rolling_upgrade import previous  # noqa: F401
from tests.support.cluster import eventually


def health_at(agent):
    return {row["name"]: row["healthy"] for row in json.loads(agent.ask("status -w json"))["hosts"]}


@pytest.mark.parametrize("release", [pytest.param("0.6.0", marks=pytest.mark.long), "0.7.0"])
@pytest.mark.parametrize("is_server_old", [pytest.param(True, marks=pytest.mark.long), False])
def test_hosts_join_use_and_leave_a_server_host_of_another_version(agents, previous, release, is_server_old):  # noqa: F811
    first, second, plain = map(agents, ("first", "second", "plain"))
    new, old = first.program, ["env", f"PYTHONPATH={previous}", sys.executable, "-P", "-m", "etcdpy.cli"]
    first.program, plain.program = (old, new) if is_server_old else (new, old)
    first.start("--init")
    plain.start("--join", first.address, token=first.ask("token"))
    assert health_at(plain) == {"first": True, "plain": True}
    has_apps = release != "0.6.0"
    if has_apps:
        plain.ask("app add shop --prefix /shop/ --read-only")
        assert plain.ask("app list").split()[-4:] == ["shop", "/shop/", "read-only", "plain"]
        newer = plain if is_server_old else first
        with pytest.raises(AssertionError, match=r"need version 0\.8\.0"):
            newer.ask("app add web --service web")
        if not is_server_old:
            first.ask("app add viewer --discover")
            assert plain.ask("app list").split()[-4:] == ["viewer", "-", "discover", "first"]

    if is_server_old:  # an old member can't join a cluster whose version has risen
        second.start("--join", first.address, token=first.ask("token --member"))
        third = agents("third")
        third.program = old
        third.start("--join", second.address, token=second.ask("token --member"))
        for agent in (first, second):
            eventually(lambda agent=agent: [*health_at(agent).values()] == [True] * 4, "healthy hosts", SECONDS)
        if has_apps:
            first.ask("app add blog --prefix /blog/")
            second.ask("app add wiki --prefix /wiki/")
        assert read_entries(first.directory.roster) == read_entries(second.directory.roster)
        second.end()
        shutil.rmtree(second.directory.data)  # the old members can't replace it, so its agent does
        second.start()

    first.program = plain.program  # the command and the running agent differ, as after a package upgrade
    if has_apps:
        assert "was removed" in first.ask("app remove shop")
        assert "shop" not in first.ask("app list")
    assert plain.ask("leave") == "plain has left the cluster."
    assert "plain" not in health_at(first)
    assert "has left" in first.ask("leave" if is_server_old else "leave --force")
    for agent in (first, second, plain):
        assert agent.process is None or "Traceback" not in agent.log.read_text()
