"""An operator can tell an incident from the log, and tools find etcd's words in it."""

import asyncio
import json
import logging
import signal
import subprocess
from dataclasses import replace

import pytest

from etcdpy.server.config.config import parse
from etcdpy.testing.cluster import PROGRAM, eventually
from tests.support import forking, in_process
from tests.support.grpc_client import GrpcClient
from tests.support.waiting import until

READY = "ready to serve client requests"


@pytest.fixture
def logged(caplog):
    """Returns the fields of each line with this message."""
    caplog.set_level(logging.INFO)
    return lambda message: [vars(line)["fields"] for line in caplog.records if line.msg == message]


async def call(member, name, request=None, token=None):
    with GrpcClient(member.url, token) as client:
        return await asyncio.to_thread(client.call, name, request)


def test_each_change_has_one_line_and_a_restart_repeats_none(tmp_path, logged, caplog):
    async def scenario(cluster):
        (member,) = cluster.members
        await until(lambda: logged(READY), "ready member")
        own, root = member.server.replica.id, {"name": "root", "password": "secret"}
        added = (await call(member, "MemberAdd", {"peerURLs": ["http://127.0.0.1:1"], "isLearner": True}))["member"]
        await call(member, "MemberUpdate", {"ID": added["ID"], "peerURLs": ["http://127.0.0.1:2"]})
        await call(member, "MemberRemove", {"ID": added["ID"]})
        await call(member, "Put", {"key": b"a"})
        await call(member, "Compact", {"revision": 2})
        for action in (1, 2, 1):
            await call(member, "Alarm", {"action": action, "memberID": own, "alarm": 1})
        await call(member, "UserAdd", root)
        await call(member, "UserGrantRole", {"user": "root", "role": "root"})
        await call(member, "AuthEnable")
        await call(member, "AuthDisable", token=(await call(member, "Authenticate", root))["token"])
        await member.stop()
        await member.start()
        await until(lambda: len(logged(READY)) == 2, "ready member")
        assert logged("member removed")[0]["member"] == f"{added['ID']:x}"

    in_process.run(tmp_path, scenario, size=1, bcrypt_cost=4)
    assert [line.msg for line in caplog.records if line.name == "etcdpy.member.events"] == [
        *("leader elected", READY, "member added", "member updated", "member removed", "compaction"),
        *("alarm raised", "alarm disarmed", "alarm raised", "authentication enabled", "authentication disabled"),
        *("leader elected", "alarm is active", READY),
    ]
    assert logged("compaction")[0]["revision"] == 2
    assert (logged("alarm raised")[0]["alarm"], logged("alarm raised")[0]["name"]) == ("NOSPACE", "m0")


@pytest.mark.parametrize("has_shrunk", [False, True])
def test_a_member_that_was_always_alone_warns_if_its_flags_list_peers(tmp_path, logged, caplog, has_shrunk):
    async def scenario(cluster):
        (member,) = cluster.members
        await until(lambda: logged(READY), "ready member")
        urls = ("http://127.0.0.1:1",)
        if has_shrunk:
            added = (await call(member, "MemberAdd", {"peerURLs": [*urls], "isLearner": True}))["member"]
            await call(member, "MemberRemove", {"ID": added["ID"]})
        await member.stop()
        member.config = replace(member.config, initial_cluster={**member.config.initial_cluster, "other": urls})
        await member.start()
        await until(lambda: len(logged(READY)) == 2, "ready member")

    in_process.run(tmp_path, scenario, size=1)
    assert caplog.text.count("--initial-cluster is ignored") == (0 if has_shrunk else 1)


def test_a_new_member_and_the_loss_of_the_leader(tmp_path, logged, caplog):
    async def scenario(cluster):
        (first,) = cluster.members
        await until(lambda: logged(READY), "ready member")
        await call(first, "Put", {"key": b"a"})
        await call(first, "Compact", {"revision": 2})
        second = await cluster.join("new", first)
        await until(lambda: len(logged(READY)) == 2, "ready member")
        assert (len(logged("member added")), len(logged("compaction"))) == (1, 1)  # old entries are no events
        assert logged("member promoted")[0]["member"] == f"{second.server.replica.id:x}"
        leader = {"name": "m0", "member": f"{first.server.replica.id:x}", "term": first.server.node.term}
        assert logged("leader elected") == [leader, leader]
        await second.stop()
        await until(lambda: logged("leader lost"), "lost leader")
        assert logged("leader lost") == [leader]
        await first.stop()
        await first.start()
        await until(lambda: logged("peer unreachable"), "attempt to connect")
        assert len(logged(READY)) == 2  # there is no quorum
        await second.start()
        await until(lambda: len(logged(READY)) == 4, "ready members")
        assert "--initial-cluster is ignored" not in caplog.text

    in_process.run(tmp_path, scenario, size=1, unsafe_no_fsync=True)  # a slow disk would cause an election


@pytest.mark.plain
@pytest.mark.parametrize(
    ("name", "request_", "expected"),
    [
        ("Put", {"key": b"a", "value": b"secret"}, {"request_size": 7, "key": "a"}),
        ("Range", {"key": b"a"}, {"request_size": 1, "key": "a", "response_count": 0}),
        ("Txn", {"success": [{"request_put": {"key": b"a", "value": b"secret"}}]}, {"request_size": 7}),
        ("UserAdd", {"name": "ann", "password": "secret"}, {"request_size": 3}),
    ],
)
def test_slow_requests_have_one_line_with_method_and_size(name, request_, expected, tmp_path, logged, monkeypatch):
    async def scenario(cluster):
        await call(cluster.members[0], name, request_)
        await call(cluster.members[0], "Put", {"key": b"b"})

    monkeypatch.setattr("etcdpy.server.v3.rpc.counters.SLOW_SECONDS", -1)
    in_process.run(tmp_path, scenario, size=1, bcrypt_cost=4)
    (fields,) = logged("v3 request took too long")
    assert fields.pop("method").endswith(f"/{name}")
    assert fields.pop("remote") == "127.0.0.1"
    assert {name: value for name, value in fields.items() if name not in ("took", "expected", "agent")} == expected


@pytest.mark.parametrize(
    ("flags", "log_format", "outputs"),
    [
        ("", "text", ("default",)),
        ("--logger=zap --log-outputs=stdout,/a", "json", ("stdout", "/a")),
        ("--logger=zap --log-format=console", "text", ("default",)),
        ("--logger=capnslog --log-output=stdout", "text", ("stdout",)),
    ],
)
def test_etcds_flags_choose_format_and_outputs(flags, log_format, outputs):
    config = parse(flags.split(), {})
    assert (config.log_format, config.log_outputs, config.warnings) == (log_format, outputs, ())


def start(tmp_path, *flags):
    urls = [f"--{kind}-urls=http://127.0.0.1:0" for kind in ("listen-client", "listen-peer", "advertise-client")]
    command = [*PROGRAM, f"--data-dir={tmp_path}/data", *urls, *flags]
    return forking.Forked(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def test_a_process_logs_json_to_each_output(tmp_path):
    file = tmp_path / "log"
    file.write_text("earlier\n")
    with start(tmp_path, "--logger=zap", f"--log-outputs=stdout,{file}") as process:
        try:
            eventually(lambda: '"status":"SERVING"' in file.read_text(), "ready member")
        finally:
            process.send_signal(signal.SIGTERM)
        stdout, stderr = process.communicate()
    assert (file.read_text(), stderr) == (f"earlier\n{stdout}", "")
    lines = {line["msg"]: line for line in map(json.loads, stdout.splitlines())}
    assert lines["member started"]["data_dir"] == f"{tmp_path}/data"
    assert lines["member started"]["version"].startswith("0.")
    assert lines["member is stopping"]["signal"] == "SIGTERM"
    assert all(line["caller"] for line in lines.values())


def test_an_output_that_cannot_be_opened_is_named(tmp_path):
    with start(tmp_path, f"--log-outputs={tmp_path}/no/log") as process:
        try:
            stderr = process.communicate(timeout=30)[1]
        finally:
            process.kill()
    assert stderr == f"etcdpy: --log-outputs: cannot open {tmp_path}/no/log: No such file or directory\n"
