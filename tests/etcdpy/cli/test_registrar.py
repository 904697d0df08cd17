"""The command lines of registrator."""

from __future__ import annotations

import asyncio
import logging
import re
import signal
import socket
from pathlib import Path
from typing import Any
from unittest.mock import ANY, Mock, create_autospec, patch

import pytest
from click.testing import CliRunner

from etcdpy.cli.registrar import Registry, read_uri, registrar
from etcdpy.registry.containers.entries import Layout
from etcdpy.registry.containers.registrar import Registrar
from etcdpy.registry.containers.services import Rules
from etcdpy.registry.formats import Format
from tests.support.certificates import Authority

HOST = socket.gethostname()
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
        ("etcd://a:1/my%20services", None, Registry(("a:1",), "/my services", Format.REGISTRATOR)),
        ("etcd://a:1", "skydns", Registry(("a:1",), "/skydns/internal/services", Format.SKYDNS)),
        ("skydns2://a:1/b.c/", "skydns", Registry(("a:1",), "/skydns/c/b", Format.SKYDNS)),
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
        (["-ttl-refresh", "0", URI], "-ttl-refresh 0 must be between 0 and -ttl 60"),
        (["-retry-attempts=-2", URI], "-2 is not in the range"),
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


@pytest.fixture
def made(monkeypatch: pytest.MonkeyPatch) -> Any:
    """Replaces the work of the command."""
    made = create_autospec(Registrar)
    made.return_value.run.side_effect = ConnectionError("no daemon")
    monkeypatch.setattr("etcdpy.cli.registrar.Registrar", made)
    monkeypatch.setattr("etcdpy.cli.registrar.logging", Mock())  # it would change the test's process
    return made


def test_the_flags_reach_the_registrar_and_a_failed_start_removes_no_entries(made: Any) -> None:
    flags = "-ttl 8 -ttl-refresh 1 -deregister on-success -resync 3 -retry-attempts 4 -retry-interval 500"
    ended = CliRunner().invoke(registrar, f"{flags} {URI}", env={"DOCKER_HOST": "tcp://daemon"})
    assert (ended.exit_code, ended.stderr) == (1, "Error: no daemon\n")
    made.assert_called_once_with(ANY, ANY, Layout("/services", Format.REGISTRATOR, 8, 1), leaves_failed=True)
    made.return_value.run.assert_awaited_once_with("tcp://daemon", resync=3, attempts=4, pause=0.5)
    made.return_value.close.assert_not_awaited()
    made.return_value.leave.assert_awaited_once()


def test_a_registrar_that_is_stopped_removes_its_entries(made):
    made.return_value.run.side_effect = None
    assert CliRunner().invoke(registrar, URI).exit_code == 0
    made.return_value.close.assert_awaited_once()


@pytest.mark.parametrize(
    ("flags", "rules"),
    [
        ("", Rules(HOST, "")),
        ("-ip 10.0.0.1 -internal -tags a,b", Rules(HOST, "10.0.0.1", is_forced=True, internal=True, tags="a,b")),
        ("-explicit -useIpFromLabel ip", Rules(HOST, "", explicit=True, address_label="ip")),
    ],
)
def test_only_the_given_flags_change_the_rules(made: Any, flags: str, rules: Rules) -> None:
    CliRunner().invoke(registrar, f"{flags} -ttl 0 -ttl-refresh 0 -format json {URI}", env={"DOCKER_HOST": ""})
    made.assert_called_once_with(ANY, rules, Layout("/services", Format.JSON, None, 0), leaves_failed=False)
    made.return_value.run.assert_awaited_once_with("unix:///var/run/docker.sock", resync=0, attempts=0, pause=2)


@pytest.mark.parametrize(
    ("line", "urls"),
    [
        ("etcd://a:1,b:2/x", "http://a:1 http://b:2"),
        ("-endpoints c:3 etcd://a:1/x", "http://c:3"),
        ("etcd:///x", "http://variable:1"),
        ("-ca-file {cert} etcd://a:1,b:2/x", "https://a:1 https://b:2"),
        ("-cert-file {cert} -key-file {key} etcd://a:1/x", "https://a:1"),
    ],
)
def test_the_uri_names_the_cluster_and_certificates_mean_https(made: Any, tmp_path: Path, line: str, urls: str) -> None:
    cert, key = Authority(tmp_path).issue("ann").files
    CliRunner().invoke(registrar, line.format(cert=cert, key=key), env={"ETCDCTL_ENDPOINTS": "variable:1"})
    assert sorted(one.url for one in made.call_args.args[0].session.endpoints.known) == urls.split()


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_a_signal_ends_it_without_an_error_and_its_entries_go(
    capfd: pytest.CaptureFixture[str], made: Any, number: int
) -> None:
    async def run(*_: object, **__: object) -> None:
        assert signal.getsignal(number) != signal.SIG_DFL
        signal.raise_signal(number)
        await asyncio.Event().wait()

    made.return_value.run.side_effect = run
    level = logging.root.level
    with patch("etcdpy.cli.registrar.logging", logging), patch.object(logging.root, "handlers", []):
        ended = CliRunner().invoke(registrar, [URI])
    logging.root.setLevel(level)
    assert (ended.exit_code, bool(re.fullmatch(r"[-\d]+ [\d:,]+ stopping\n", capfd.readouterr().err))) == (0, True)
    made.return_value.close.assert_awaited_once()


def test_the_flags_for_tags_and_attributes_and_keeping_the_entries(made: Any) -> None:
    flags = "--label-tags traefik.* --publish-attribute SERVICE_REGION --publish-attribute Zone --keep-on-exit"
    CliRunner().invoke(registrar, f"{flags} {URI}")
    rules = Rules(HOST, "", published=frozenset({"region", "zone"}), label_tags=("traefik",))
    made.assert_called_once_with(ANY, rules, Layout("/services", Format.JSON), leaves_failed=False)
    made.return_value.leave.assert_awaited_once()
    made.return_value.close.assert_not_called()
    refused = CliRunner().invoke(registrar, f"{flags} --format registrator {URI}")
    assert (refused.exit_code, "--label-tags needs --format json" in refused.stderr) == (2, True)
