"""The small commands that have no file of their own: `completion`, `member rebuild` and `mirror`."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from etcdpy.cli.more import commands
from etcdpy.client import Client
from etcdpy.testing import Cluster
from tests.support.canned import Reply, canned
from tests.support.forking import ETCDPYCTL
from tests.support.passwords import basic


def invoke(line: str) -> Result:
    return CliRunner().invoke(commands, line, catch_exceptions=False)


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("mem", ["member"]),
        ("member re", ["remove", "rebuild"]),
        ("pki re", ["renew"]),
        ("member add re", []),
        ("set --sw", ["--swap-with-value", "--swap-with-index"]),
        ("get /dir/a", ["/dir/a1", "/dir/a2/"]),
    ],
)
def test_bash_completes_commands_flags_and_keys(etcd: Client, line: str, expected: list[str]) -> None:
    for key in ("/dir/a1", "/dir/a2/x", "/dir/b"):
        etcd.set(key, "")
    typed = f"COMP_WORDS=({ETCDPYCTL} {line}) COMP_CWORD={len(line.split())}"
    script = f"{invoke('completion bash').stdout}\n{typed}; _etcdpyctl; echo ${{COMPREPLY[@]}}"
    offered = subprocess.run(["bash", "-c", script], capture_output=True, text=True).stdout.split()
    assert sorted(offered) == sorted(expected)


@pytest.mark.parametrize("group", ["pki", "service"])
def test_completion_knows_all_commands_of_a_group(group: str) -> None:
    described = re.findall(r"^  (\w+)  ", invoke(f"{group} --help").stdout.partition("Commands:")[2], re.MULTILINE)
    assert sorted(invoke(f"completion words {group}").stdout.split()) == sorted(described)


def test_a_running_member_is_not_rebuilt(cluster: Cluster) -> None:
    done = invoke(f"member rebuild --data-dir {cluster.members[0].data_dir} --endpoints {cluster.endpoints[0]}")
    assert (done.exit_code, "is in use by another process" in done.stderr) == (1, True)


def test_a_rebuild_logs_in_and_tells_a_refusal(tmp_path: Path) -> None:
    with canned(Reply(b"no", 401)) as member:
        done = invoke(f"member rebuild --data-dir {tmp_path} --endpoints {member.url} --name m1 --user root:a:b")
    assert member.received[0].headers["Authorization"] == basic("root", "a:b")
    assert (done.exit_code, done.stderr) == (1, "Error: the cluster rejected the request to list the members: 401 no\n")


@pytest.mark.parametrize("key", ["/visible", "dir/_relative"])
def test_a_mirror_takes_only_hidden_keys_as_hidden(key: str) -> None:
    done = invoke(f"mirror 127.0.0.1:1 127.0.0.1:1 --hidden {key}")
    assert (done.exit_code, "is no hidden key" in done.stderr) == (2, True)
