"""The small parts of a cluster: its ports, its processes, and the routes of the launcher."""

from __future__ import annotations

import json
import socket
from datetime import UTC, datetime
from pathlib import Path

import pytest
from cryptography import x509

from etcdpy import testing
from etcdpy.testing.certificates import issue_certificates
from etcdpy.testing.launcher import route
from etcdpy.testing.ports import reserved_ports
from etcdpy.testing.process import Process
from tests.support.cluster import eventually


def test_only_a_server_can_take_a_reserved_port() -> None:
    with reserved_ports(1) as (port,):
        socket.create_server(("127.0.0.1", port)).close()
        with socket.socket() as other, pytest.raises(OSError, match="in use"):
            other.bind(("127.0.0.1", port))


def test_where_a_bound_port_cannot_be_shared_it_stays_free_and_no_other_run_takes_it(monkeypatch):
    monkeypatch.setattr("etcdpy.testing.ports.can_share_bound_port", lambda _: False)
    with reserved_ports(1) as (port,):
        with socket.socket() as server:
            server.bind(("127.0.0.1", port))
        monkeypatch.setattr("etcdpy.testing.ports.NOT_EPHEMERAL", [port])
        with pytest.raises(OSError, match="no free port"), reserved_ports(1):
            pass


def test_certificates_are_valid_whatever_the_clock_of_the_test_says(tmp_path, monkeypatch):
    class Frozen(datetime):
        now = classmethod(lambda cls, zone: cls(2001, 1, 1, tzinfo=zone))

    monkeypatch.setattr("etcdpy.testing.certificates.datetime", Frozen)
    issue_certificates(tmp_path, ["127.0.0.1"])
    certificate = x509.load_pem_x509_certificate((tmp_path / "server.pem").read_bytes())
    assert certificate.not_valid_before_utc < datetime.now(UTC) < certificate.not_valid_after_utc


def test_a_process_does_not_get_the_variables_of_the_users_etcd(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("ETCD_DATA_DIR", "/var/lib/etcd")
    monkeypatch.setenv("ETCDCTL_ENDPOINTS", "http://production")
    monkeypatch.setenv("OTHER", "kept")
    process = Process("echo", tmp_path)
    process.command = ["sh", "-c", "echo $ETCD_DATA_DIR $ETCDCTL_ENDPOINTS $OTHER"]
    process.start()
    eventually(lambda: not process.is_running, "end of the process")
    assert process.log_text == "kept\n"


def test_a_process_starts_once_and_is_killed_without_a_warning(tmp_path: Path) -> None:
    process = Process("stubborn", tmp_path)
    process.command = ["sh", "-c", r"trap '' TERM; printf '\377' >&2; exec sleep 1000"]
    assert process.log_text == ""
    for starts in (1, 2):
        process.start()
        first = process.pid
        process.start()
        assert process.pid == first
        eventually(lambda starts=starts: process.log_text == "\ufffd" * starts, "log of each start")  # type: ignore[misc]
        process.kill()
        assert not process.is_running


def test_a_member_uses_only_its_own_proxies(tmp_path: Path) -> None:
    proxies = [{"name": f"{name}-m2", "upstream": "m2:1", "listen": f"of-{name}:1"} for name in ("m10", "m1")]
    (file := tmp_path / "proxies.json").write_text(json.dumps(proxies))
    assert route(file, "m1", "m2:1") == "of-m1:1"
    assert route(file, "m1", "added:1") == "added:1"


def test_the_package_has_its_public_names_and_no_others() -> None:
    assert [name for name in [*testing.__all__, "eventually"] if not hasattr(testing, name)] == ["eventually"]
