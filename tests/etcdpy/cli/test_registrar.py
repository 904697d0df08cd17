"""The command lines of registrator."""

from __future__ import annotations

from typing import Any
from unittest.mock import ANY, Mock, create_autospec

import pytest
from click.testing import CliRunner

from etcdpy.cli.registrar import Registry, read_uri, registrar
from etcdpy.registry.containers.entries import Layout
from etcdpy.registry.containers.registrar import Registrar
from etcdpy.registry.formats import Format

URI = "etcd://127.0.0.1:2379/services"


def values(*arguments: str) -> dict[str, Any]:
    return registrar.make_context("registrar", [*arguments]).params


@pytest.mark.parametrize(
    ("uri", "format", "expected"),
    [
        ("etcd://10.0.0.1:4001/services", None, Registry(("10.0.0.1:4001",), "/services", Format.REGISTRATOR)),
        ("etcd://a:1,b:2/a/b/", "json", Registry(("a:1", "b:2"), "/a/b", Format.JSON)),
        ("etcd://a", None, Registry(("a:2379",), "/", Format.REGISTRATOR)),
        ("etcd://[::1]:1/x", None, Registry(("[::1]:1",), "/x", Format.REGISTRATOR)),
        ("etcd://[::1]/x", None, Registry(("[::1]:2379",), "/x", Format.REGISTRATOR)),
        ("etcd://a:1", "json", Registry(("a:1",), "/services", Format.JSON)),
        ("etcd:///services", None, Registry((), "/services", Format.REGISTRATOR)),
        ("etcd://a:1/x", "skydns", Registry(("a:1",), "/x", Format.SKYDNS)),
        ("skydns2://a:1/cluster.local", None, Registry(("a:1",), "/skydns/local/cluster", Format.SKYDNS)),
    ],
)
def test_registry_uris(uri: str, format: str | None, expected: Registry) -> None:
    assert read_uri(uri, format) == expected


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ([], "Missing argument"),
        (["consul://127.0.0.1:8500"], "'consul://127.0.0.1:8500': expected etcd://"),
        (["skydns2://127.0.0.1:2379"], "'skydns2://127.0.0.1:2379' has no domain"),
        (["--format=json", "skydns2://a/b.c"], "--format json needs an etcd:// URI"),
        (["-tags={{.Container.Name}}", URI], "'{{.Container.Name}}' is a Go template"),
        (["-nope", URI], "flag provided but not defined: -nope"),
        (["-internal=perhaps", URI], "'perhaps' is not a valid boolean"),
        (["-ttl", "10", "-ttl-refresh", "10", URI], "-ttl-refresh 10 must be between 0 and -ttl 10"),
        (["-ttl", "0", "-ttl-refresh", "10", URI], "-ttl-refresh 10 must be between 0 and -ttl 0"),
        (["-ttl=-1", URI], "-1 is not in the range"),
        (["-deregister", "never", URI], "'never' is not one of 'always', 'on-success'"),
        (["-retry-interval", "0", URI], "0 is not in the range"),
        ([URI, "extra"], "unexpected extra argument (extra)"),
    ],
)
def test_invalid_command_lines(arguments: list[str], message: str) -> None:
    ended = CliRunner().invoke(registrar, arguments)
    assert ended.exit_code == 2
    assert message in " ".join(ended.output.split())


def test_one_dash_or_two_and_equals_or_a_space() -> None:
    one = values("-ip", "10.0.0.1", "-internal", "-ttl", "30", "-useIpFromLabel", "ip", "-retry-attempts", "-1", URI)
    two = values("--ip=10.0.0.1", "--internal=true", "--ttl=30", "--useIpFromLabel=ip", "--retry-attempts=-1", URI)
    assert one == two
    assert (one["ip"], one["internal"], one["ttl"], one["label"], one["retry_attempts"]) == (
        "10.0.0.1",
        True,
        30,
        "ip",
        -1,
    )
    assert values(URI, "-explicit", "-cleanup=false")["explicit"] is True, "flags may follow the URI, too"
    assert values("-internal=F", URI)["internal"] is False


def test_defaults() -> None:
    defaults = values(URI)
    assert (defaults["ttl"], defaults["ttl_refresh"], defaults["retry_attempts"], defaults["retry_interval"]) == (
        60,
        None,
        0,
        2000,
    )


def test_the_flags_reach_the_registrar_and_its_entries_go_at_the_end(monkeypatch: pytest.MonkeyPatch) -> None:
    made = create_autospec(Registrar)
    made.return_value.run.side_effect = ConnectionError("no daemon")
    monkeypatch.setattr("etcdpy.cli.registrar.Registrar", made)
    monkeypatch.setattr("etcdpy.cli.registrar.logging", Mock())  # it would change the test's process
    flags = "-ttl 8 -ttl-refresh 1 -deregister on-success -resync 3 -retry-attempts 4 -retry-interval 500"
    ended = CliRunner().invoke(registrar, f"{flags} {URI}")
    assert (ended.exit_code, ended.stderr) == (1, "Error: no daemon\n")
    made.assert_called_once_with(ANY, ANY, Layout("/services", Format.REGISTRATOR, 8, 1), leaves_failed=True)
    made.return_value.run.assert_awaited_once_with(ANY, resync=3, attempts=4, pause=0.5)
    made.return_value.close.assert_awaited_once()
