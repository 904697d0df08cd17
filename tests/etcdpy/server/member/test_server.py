"""The start and the end of a member's process."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import re
import signal
import sys
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, MagicMock, Mock

import pytest

import raft.rawnode
from cluster import Replica, open_storage
from cluster.start.bootstrap import CannotJoin
from etcdpy import __version__
from etcdpy.base.compiled import is_compiled
from etcdpy.base.golang.url import Url
from etcdpy.client import Client, v3
from etcdpy.server.config.config import Config
from etcdpy.server.member.commands import since
from etcdpy.server.member.server import Server, serve
from etcdpy.server.monitoring.disk_usage import DiskUsage
from etcdpy.server.monitoring.expiry import CertificateExpiry
from etcdpy.server.monitoring.probing import PeerProbes
from etcdpy.server.monitoring.sources import Sources
from etcdpy.server.process.acceptor import Acceptor
from etcdpy.server.process.descriptors import limit_for_clients, limit_for_peers
from tests.support import in_process
from tests.support.cluster import Cluster
from tests.support.http_fakes import request_bytes
from tests.support.ports import free_port
from tests.support.waiting import until

SIGNAL_AT_THE_FIRST_PORT = """
import logging, runpy, signal

def stop(record):
    if record.msg == "listening for clients":
        signal.raise_signal(signal.SIGTERM)
    return True

logging.getLogger("etcdpy.member.server").addFilter(stop)
runpy.run_module("etcdpy", run_name="__main__")
"""


@pytest.fixture
def config(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Config:
    """For `serve`, whose forced exit must not end the tests' process."""
    monkeypatch.setattr("faulthandler.dump_traceback_later", Mock())
    monkeypatch.setattr("threading.Timer.start", Mock())
    client, peer = (Url("http", "127.0.0.1", free_port()) for _ in range(2))
    return Config(
        data_dir=str(tmp_path),
        listen_client_urls=(client,),
        listen_peer_urls=(peer,),
        initial_advertise_peer_urls=(peer,),
        initial_cluster={"default": (str(peer),)},
    )


def test_a_member_with_an_open_port_stops_in_order() -> None:
    with Cluster(1, program=[sys.executable, "-c", SIGNAL_AT_THE_FIRST_PORT], start=False) as cluster:
        [member] = cluster.members
        member.start()
        assert member.wait() == 0, member.log_text


@pytest.mark.plain
def test_a_member_that_can_start_no_more_threads_obeys_a_signal(
    config: Config, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As at a container's limit of processes."""
    run_until_stopped = Server.run_until_stopped

    async def signalled(server: Server) -> int:
        with pytest.MonkeyPatch.context() as patch:
            for starter in ("threading.Timer.start", "faulthandler.dump_traceback_later"):
                patch.setattr(starter, Mock(side_effect=RuntimeError("can't start new thread")))
            signal.raise_signal(signal.SIGTERM)
            return await asyncio.wait_for(run_until_stopped(server), 60)

    monkeypatch.setattr(Server, "run_until_stopped", signalled)
    assert asyncio.run(serve(config, ends_process=True)) == 0


@pytest.mark.plain
def test_a_signal_arms_no_forced_exit_for_a_damaged_member(config: Config, monkeypatch: pytest.MonkeyPatch) -> None:
    async def signalled(server: Server) -> int:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(server, "replica", Mock())  # it has damage, as it has everything
            patch.setattr("faulthandler.dump_traceback_later", timer := Mock())
            signal.raise_signal(signal.SIGTERM)
        assert not timer.called
        return 0

    monkeypatch.setattr(Server, "run_until_stopped", signalled)
    assert asyncio.run(serve(config, ends_process=True)) == 0


@pytest.mark.plain
def test_a_member_that_has_ended_has_released_its_port_and_its_directory(
    config: Config, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Server, "run_until_stopped", AsyncMock(return_value=0))

    async def twice() -> list[int]:
        return [await serve(config) for _ in range(2)]

    monkeypatch.setattr("faulthandler.dump_traceback_later", forced_exit := Mock())
    assert asyncio.run(twice()) == [0, 0]
    assert not forced_exit.called, "the program that has called `serve` goes on"


@pytest.mark.plain
def test_the_flags_reach_the_replica_and_its_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("cluster.start.assembly.Replica", replica := Mock(wraps=Replica))
    monkeypatch.setattr("cluster.start.assembly.open_storage", storage := Mock(wraps=open_storage))
    flags = {"election_timeout_ms": 500, "max_wals": 2, "max_snapshots": 3, "snapshot_count": 77}
    in_process.run(tmp_path, in_process.Cluster.settle, 1, **flags)
    config, files = replica.call_args.args[-1], storage.call_args.kwargs["config"]
    assert (config.tick_seconds, config.election_ticks, config.request_timeout_seconds) == (0.02, 25, 6.0)
    assert (config.strict_reconfig, config.snapshot_count) == (True, 77)
    assert (config.since, config.version) == (since, __version__)
    assert (files.segments_kept, files.snapshots_kept) == (2, 3)


@pytest.mark.plain
def test_a_member_watches_itself_until_it_stops(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("etcdpy.server.member.server.GarbageCollection", garbage := MagicMock())

    async def scenario(cluster: in_process.Cluster) -> None:
        (member,) = cluster.members
        assert "does not verify their identity" in caplog.text
        await until(lambda: garbage.return_value.check.called, "a garbage collection")
        async with cluster.session.get(f"{member.url}/metrics", headers={"Connection": "close"}) as metrics:
            assert "\netcd_disk_wal_write_bytes_total 0\n" not in await metrics.text()
        await member.stop()
        await until(lambda: len(asyncio.all_tasks()) == 1, "the end of its tasks")
        await member.start()

    in_process.run(tmp_path, scenario, size=1, peer_auto_tls=True)


@pytest.mark.plain
def test_clients_and_metrics_leave_descriptors_for_peers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    limits: dict[int, int] = {}

    class NotingAcceptor(Acceptor):
        async def listen(self, url: Url, protocol: Any, tls: Any, descriptors: int, reserve: int = 0) -> None:
            limits[url.port] = descriptors
            await super().listen(url, protocol, tls, descriptors, reserve)

    async def scenario(cluster: in_process.Cluster) -> None:
        config = cluster.members[0].config
        urls = (*config.listen_peer_urls, *config.listen_client_urls, *config.listen_metrics_urls)
        assert [limits[url.port] for url in urls] == [limit_for_peers(), limit_for_clients(), limit_for_clients()]

    monkeypatch.setattr("etcdpy.server.member.server.Acceptor", NotingAcceptor)
    in_process.run(tmp_path, scenario, size=1, listen_metrics_urls=(Url("http", "127.0.0.1", free_port()),))


@pytest.mark.plain
def test_a_member_measures_its_own_folders_and_its_own_ticks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("etcdpy.server.member.server.Sources", sources := Mock(wraps=Sources))
    in_process.run(tmp_path, in_process.Cluster.settle, size=1, wal_dir=str(tmp_path / "log"))
    _, log_directory, snapshot_directory, tick_seconds = sources.call_args.args
    assert Path(log_directory).is_relative_to(tmp_path / "log")
    assert (Path(snapshot_directory).is_relative_to(tmp_path / "m0"), tick_seconds) == (True, 0.02)


def test_a_member_that_stops_closes_the_connections_of_all_its_ports(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("etcdpy.server.member.ports.CLOSE_SECONDS", 0.01)

    async def scenario(cluster: in_process.Cluster) -> None:
        (member,) = cluster.members
        client, peer = member.config.listen_client_urls[0], member.config.listen_peer_urls[0]
        with contextlib.ExitStack() as writers:
            readers = []
            for url, path in ((client, "/v2/keys"), (client, "/version"), (peer, "/version"), (metrics, "/health")):
                reader, writer = await asyncio.open_connection(url.host, url.port)
                writers.callback(writer.close)
                writer.write(request_bytes("GET", path, closes=False))
                await reader.readuntil(b"\r\n\r\n")
                readers.append(reader)
            await member.stop()
            for reader in readers:
                await asyncio.wait_for(reader.read(), 10)
        await member.start()

    metrics = Url("http", "127.0.0.1", free_port())
    in_process.run(tmp_path, scenario, size=1, listen_metrics_urls=(metrics,))


@pytest.mark.plain
def test_a_new_member_asks_only_the_others_and_fails_without_them(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        "cluster.start.assembly.fetch_membership", fetch := AsyncMock(side_effect=CannotJoin("refused"))
    )
    members: dict[str, tuple[str, ...]] = {"default": ("http://own:1",), "other": ("http://a:1", "http://b:1")}
    config = Config(data_dir=str(tmp_path), initial_cluster=members, initial_cluster_state="existing")
    assert asyncio.run(serve(config)) == 1
    assert fetch.call_args.args[:2] == (["http://a:1", "http://b:1"], ("http://own:1",))


def test_the_log_tells_the_ids_and_the_name_of_a_started_member(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async def scenario(cluster: in_process.Cluster) -> None:
        node = cluster.members[0].server.node
        (fields,) = (vars(line)["fields"] for line in caplog.records if line.msg == "member started")
        assert (fields["member"], fields["cluster"]) == (
            f"{node.status.member_id:x}",
            f"{node.membership.cluster_id:x}",
        )
        assert (fields["name"], fields["compiled"]) == ("m0", is_compiled(raft.rawnode))

    caplog.set_level(logging.INFO)
    in_process.run(tmp_path, scenario, size=1)


@pytest.mark.plain
def test_a_member_measures_its_event_loop_and_begins_all_its_checks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("etcdpy.server.monitoring.event_loop.EventLoopLag.check", lag := Mock())
    checks = {kind: AsyncMock() for kind in (CertificateExpiry, DiskUsage, PeerProbes)}
    for kind, watch in checks.items():
        monkeypatch.setattr(kind, "watch", watch)

    async def scenario(cluster: in_process.Cluster) -> None:
        await until(lambda: lag.called, "a measurement")
        assert [watch.await_count for watch in checks.values()] == [1, 1, 1]

    in_process.run(tmp_path, scenario, size=1)


@pytest.mark.long
@pytest.mark.parametrize("has_v3_keys", [False, True])
def test_a_member_finds_damage_while_it_loads_its_snapshot_and_starts_from_the_one_before(has_v3_keys):
    with Cluster(1, flags=["--snapshot-count=10"]) as cluster:
        [member] = cluster.members
        snapshots, count = member.data_dir / "member/snap", 0
        for place in (-1, -1000):  # in the last frame, which has no state, and in the state
            made = member.log_text.count("snapshot made")
            with Client([member.endpoint]) as client, v3.Client([member.endpoint]) as v3_client:
                while member.log_text.count("snapshot made") < made + 2:
                    count += 1
                    client.set(f"/keys/{count}", "x" * 1000)
                    if has_v3_keys:
                        v3_client.put(f"{count}", "x" * 1000)
            member.stop()
            index = int(re.findall(r"snapshot made raft_index=(\d+)", member.log_text)[-1])
            [newest] = snapshots.glob(f"*-{index:016x}.snap")
            content = bytearray(newest.read_bytes())
            content[place] ^= 1
            newest.write_bytes(content)

            member.start()
            member.wait_until_healthy()
            assert newest.with_suffix(".snap.broken").exists()
            assert len(member.ask("/v2/keys/keys")["node"]["nodes"]) == count
