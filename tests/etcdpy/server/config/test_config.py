"""The configuration: etcd's defaults, parsed values, and errors that are reported before anything starts."""

from __future__ import annotations

import dataclasses
from typing import Any
from unittest.mock import Mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdpy.base.golang.url import Url
from etcdpy.server.config.config import FLAGS, Config, Machine, PrintRequested, VersionRequested, parse
from etcdpy.server.config.flags import ConfigError, HelpRequested
from etcdpy.server.config.foreign_flags import FOREIGN
from etcdpy.server.config.usage import help_text

CLIENT = ["--listen-client-urls", "http://127.0.0.1:2379", "--advertise-client-urls", "http://127.0.0.1:2379"]
TLS_CLIENT = ["--listen-client-urls", "https://127.0.0.1:1", "--advertise-client-urls", "https://127.0.0.1:1"]
TLS_PEER = ["--listen-peer-urls", "https://127.0.0.1:2", "--initial-advertise-peer-urls", "https://127.0.0.1:2"]
CERTIFICATE = ["--cert-file", "c.pem", "--key-file", "k.pem"]


def parsed(arguments: str, **environment: str) -> Config:
    return parse(arguments.split(), environment)


def reason_against(*arguments: str, **environment: str) -> str:
    with pytest.raises(ConfigError) as caught:
        parse(arguments, environment)
    return str(caught.value)


def test_defaults_are_the_same_as_in_etcd() -> None:
    config = parse([], {})
    assert config.name == "default"
    assert config.data_dir == "default.etcd"
    assert config.wal_dir is None
    assert config.listen_client_urls == config.advertise_client_urls == (Url("http", "localhost", 2379),)
    assert config.listen_peer_urls == config.initial_advertise_peer_urls == (Url("http", "localhost", 2380),)
    assert config.initial_cluster == {"default": ("http://localhost:2380",)}
    assert (config.initial_cluster_state, config.initial_cluster_token) == ("new", "etcd-cluster")
    assert (config.heartbeat_interval_ms, config.election_timeout_ms) == (100, 1000)
    assert (config.snapshot_count, config.max_snapshots, config.max_wals) == (100_000, 2, 2)
    assert config.max_request_bytes == 1_572_864
    assert (config.log_level, config.log_format) == ("info", "text")
    assert config.cors == config.host_whitelist == {"*"}
    assert (config.v2_quirks, config.fast_lane, config.strict_reconfig_check) == (False, True, True)
    assert (config.force_new_cluster, config.unsafe_no_fsync) == (False, False)
    assert (config.auth_guest, config.bcrypt_cost) == ("etcd", 10)
    assert (config.cert_file, config.peer_cert_file, config.auto_tls, config.client_cert_auth) == (
        None,
        None,
        False,
        False,
    )
    assert (config.tls_min_version, config.tls_max_version, config.cipher_suites) == ("TLS1.2", "", ())
    assert config.warnings == ()


def test_a_configuration_cannot_be_changed() -> None:
    with pytest.raises(dataclasses.FrozenInstanceError):
        parse([], {}).name = "other"  # type: ignore[misc]


@pytest.mark.parametrize(
    ("arguments", "field", "value"),
    [
        ("--name infra1", "data_dir", "infra1.etcd"),
        ("--name infra1 --data-dir /data", "data_dir", "/data"),
        ("--name infra1", "initial_cluster", {"infra1": ("http://localhost:2380",)}),
        (
            "--name a --initial-advertise-peer-urls http://a:2,http://a:1",
            "initial_cluster",
            {"a": ("http://a:1", "http://a:2")},
        ),
        ("--initial-advertise-peer-urls http://a:1,http://a:1", "initial_cluster", {"default": ("http://a:1",)}),
        ("--wal-dir /wal", "wal_dir", "/wal"),
        ("--snapshot-count 0", "snapshot_count", 100_000),
        ("--snapshot-count 10", "snapshot_count", 10),
        ("--heartbeat-interval 1 --election-timeout 5", "election_timeout_ms", 5),
        ("--heartbeat-interval 10000 --election-timeout 50000", "heartbeat_interval_ms", 10_000),
        ("--initial-cluster-state existing", "initial_cluster_state", "existing"),
        ("--strict-reconfig-check=false", "strict_reconfig_check", False),
        ("--v2-quirks etcd", "v2_quirks", True),
        ("--fast-lane=off", "fast_lane", False),
        ("--cors http://a,http://b", "cors", {"http://a", "http://b"}),
        ("--cors=", "cors", {"*"}),
        ("--host-whitelist a,b", "host_whitelist", {"a", "b"}),
        ("--log-level WARN", "log_level", "warn"),
        ("--log-level error --debug", "log_level", "debug"),
        ("--debug=false", "log_level", "info"),
        ("--log-format json", "log_format", "json"),
        ("--cipher-suites A,B", "cipher_suites", ("A", "B")),
        ("--force-new-cluster", "force_new_cluster", True),
        ("--ca-file ca.pem", "trusted_ca_file", "ca.pem"),
        ("--ca-file ca.pem", "client_cert_auth", True),
        ("--peer-ca-file ca.pem", "peer_trusted_ca_file", "ca.pem"),
        ("--peer-ca-file ca.pem", "peer_client_cert_auth", True),
        ("--ca-file= --trusted-ca-file ca.pem", "trusted_ca_file", "ca.pem"),
        ("--listen-metrics-urls https://[::1]:1 --auto-tls", "auto_tls", True),
        ("--auto-compaction-mode revision --auto-compaction-retention 5", "auto_compaction_retention", (5, 18_000)),
        ("--listen-peer-urls http://127.0.0.2:2379", "listen_peer_urls", (Url("http", "127.0.0.2", 2379),)),
        ("--experimental-unknown -name a", "name", "a"),
        ("--peer-cert-allowed-cn peer", "peer_cert_allowed_cn", "peer"),
    ],
)
def test_values(arguments: str, field: str, value: Any) -> None:
    assert getattr(parsed(arguments), field) == value


def test_urls_are_parsed() -> None:
    config = parsed("--listen-client-urls http://[::1]:2379,http://127.0.0.1:2379 --advertise-client-urls HTTP://a:1")
    assert config.listen_client_urls == (Url("http", "127.0.0.1", 2379), Url("http", "::1", 2379))
    assert [str(url) for url in config.listen_client_urls] == ["http://127.0.0.1:2379", "http://[::1]:2379"]
    assert [str(url) for url in config.advertise_client_urls] == ["http://a:1"]


def test_a_three_member_cluster_from_the_environment() -> None:
    config = parse(
        [],
        {
            "ETCD_NAME": "b",
            "ETCD_INITIAL_CLUSTER": "a=http://10.0.0.1:2380,b=http://10.0.0.2:2380",
            "ETCD_INITIAL_ADVERTISE_PEER_URLS": "http://10.0.0.2:2380",
            "ETCD_LISTEN_PEER_URLS": "http://0.0.0.0:2380",
            "ETCD_LISTEN_CLIENT_URLS": "http://0.0.0.0:2379",
            "ETCD_ADVERTISE_CLIENT_URLS": "http://10.0.0.2:2379",
            "ETCD_HEARTBEAT_INTERVAL": "50",
            "ETCD_ENABLE_V2": "true",
            "ETCD_VERSION": "v3.4.23",
            "ETCDCTL_API": "2",
        },
    )
    assert config.name == "b"
    assert config.initial_cluster == {"a": ("http://10.0.0.1:2380",), "b": ("http://10.0.0.2:2380",)}
    assert config.heartbeat_interval_ms == 50
    assert config.warnings == ("unrecognized environment variable ETCD_VERSION",)


@pytest.mark.parametrize(
    "urls",
    [
        "http://127.0.0.1",
        "127.0.0.1:2379",
        "ftp://127.0.0.1:2379",
        "http://127.0.0.1:2379/",
        "http://127.0.0.1:65536",
        "http://127.0.0.1:00000099999",
        "http://127.0.0.1:-1",
        "http://127.0.0.1:x",
        "http://127.0.0.1:٣",
        "http://[::1:2379",
        "http://::1:2379",
        "http://a b:2379",
        "http://127.0.0.1:2379,",
        "http://127.0.0.1:2379 http://127.0.0.1:2380",
        "http://node1:2379",
        "unix://",
    ],
)
def test_bad_urls_to_listen_on(urls: str) -> None:
    reason = reason_against("--advertise-client-urls", "http://a:1", "--listen-client-urls", urls)
    assert "for flag -listen-client-urls: " in reason


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        ("--heartbeat-interval 0", 'invalid value "0" for flag -heartbeat-interval: must be at least 1'),
        ("--election-timeout 0", 'invalid value "0" for flag -election-timeout: must be at least 1'),
        (
            "--election-timeout 499",
            "--election-timeout[499ms] should be at least as 5 times as --heartbeat-interval[100ms]",
        ),
        (
            "--election-timeout 50001",
            "--election-timeout[50001ms] is too long, and should be set less than 50000ms",
        ),
        (
            "--listen-client-urls http://127.0.0.1:1",
            "--advertise-client-urls is required when --listen-client-urls is set explicitly",
        ),
        (
            "--advertise-client-urls http://:2379",
            'invalid value "http://:2379" for flag -advertise-client-urls: unexpected empty host (http://:2379)',
        ),
        (
            "--listen-peer-urls http://127.0.0.1:1,https://127.0.0.1:1",
            "--listen-peer-urls: another URL already has the address of https://127.0.0.1:1",
        ),
        (
            "--listen-peer-urls http://localhost:2379",
            "--listen-peer-urls: another URL already has the address of http://localhost:2379",
        ),
        (
            "--name x --initial-cluster y=http://localhost:2380",
            '--initial-cluster: couldn\'t find local name "x" in the initial cluster configuration',
        ),
        (
            "--name x --initial-cluster y=http://y:1 --initial-advertise-peer-urls http://x:1 --auto-rejoin",
            '--initial-cluster: couldn\'t find local name "x" in the initial cluster configuration. To add this member'
            " to a running cluster, run `etcdpyctl member add x http://x:1`, and update the deployment so that"
            " --initial-cluster lists it",
        ),
        (
            "--initial-cluster default=http://localhost:2381",
            "--initial-cluster has default=http://localhost:2381"
            " but --initial-advertise-peer-urls is http://localhost:2380",
        ),
        (
            "--initial-cluster default=http://localhost:2380,default=http://localhost:2381",
            "--initial-cluster has default=http://localhost:2380,http://localhost:2381"
            " but --initial-advertise-peer-urls is http://localhost:2380."
            " If these URLs belong to different members, give each member a unique name",
        ),
        (
            "--initial-cluster-state old",
            'invalid value "old" for flag -initial-cluster-state: must be new or existing',
        ),
        (
            "--proxy on",
            'invalid value "on" for flag -proxy: proxy mode is not supported,'
            " give your clients the URLs of all members",
        ),
        (
            "--discovery http://d",
            'invalid value "http://d" for flag -discovery: discovery by URL is not supported,'
            " use --initial-cluster or --discovery-srv, or --discovery-token",
        ),
        ("-peers a", "flag -peers is no longer supported: use --initial-cluster"),
        (" ".join([*TLS_CLIENT, "--cert-file c"]), "--cert-file and --key-file must both be given, or neither"),
        ("--peer-key-file k", "--peer-cert-file and --peer-key-file must both be given, or neither"),
        ("--tls-min-version TLS1.3 --tls-max-version TLS1.2", "--tls-max-version is older than --tls-min-version"),
        ("--tls-min-version SSL3", 'invalid value "SSL3" for flag -tls-min-version: must be TLS1.2 or TLS1.3'),
        (
            " ".join([*TLS_CLIENT, "--peer-auto-tls"]),
            "TLS key/cert (--cert-file, --key-file) must be provided for client url https://127.0.0.1:1"
            " with HTTPS scheme",
        ),
        (
            "--listen-metrics-urls http://127.0.0.1:1,https://127.0.0.1:3 --peer-cert-file c --peer-key-file k",
            "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url https://127.0.0.1:3",
        ),
        (
            " ".join([*CLIENT, "--listen-client-urls=http://[::1]:1,http://[::1]:2 --listen-peer-urls=http://[::1]:2"]),
            "--listen-peer-urls: another URL already has the address of http://[::1]:2",
        ),
        (
            "--listen-metrics-urls http://localhost:2380",
            "--listen-metrics-urls: another URL already has the address of http://localhost:2380",
        ),
        (
            " ".join(TLS_PEER),
            "TLS key/cert (--peer-cert-file, --peer-key-file) must be provided for peer url https://127.0.0.1:2"
            " with HTTPS scheme",
        ),
    ],
)
def test_invalid_configurations(arguments: str, reason: str) -> None:
    assert reason_against(*arguments.split()) == reason


@pytest.mark.parametrize(
    "arguments",
    [
        [*TLS_CLIENT, *CERTIFICATE],
        [*TLS_CLIENT, "--auto-tls"],
        [*TLS_PEER, "--peer-auto-tls"],
        [*TLS_PEER, "--peer-cert-file=c", "--peer-key-file=k", "--peer-client-cert-auth", "--peer-trusted-ca-file=t"],
    ],
)
def test_https_with_certificates(arguments: list[str]) -> None:
    assert parse(arguments, {}).warnings == ()


def test_unused_certificates_give_a_warning() -> None:
    (warning,) = parse(CERTIFICATE, {}).warnings
    assert warning.startswith("The scheme of client url http://localhost:2379 is HTTP while client key/cert files are")
    (warning,) = parsed("--peer-cert-file=c --peer-key-file=k").warnings
    assert warning.startswith("The scheme of peer url http://localhost:2380 is HTTP while peer key/cert files are")


def test_initial_cluster_is_not_checked_once_a_member_has_data() -> None:
    arguments = ["--initial-cluster", "other=http://a:1"]
    config = parse(arguments, {}, Machine(has_data=lambda config: config.data_dir == "default.etcd"))
    assert config.initial_cluster == {"other": ("http://a:1",)}
    assert reason_against(*arguments)


def test_initial_cluster_may_have_the_host_name_of_the_advertised_address() -> None:
    arguments = [
        "--initial-cluster",
        "default=http://node1:2380",
        "--initial-advertise-peer-urls",
        "http://10.0.0.1:2380",
    ]
    addresses = {"node1": "10.0.0.1", "node2": "10.0.0.2"}
    config = parse(arguments, {}, Machine(resolve=lambda host: [addresses.get(host, host)]))
    assert config.initial_cluster == {"default": ("http://node1:2380",)}
    with pytest.raises(ConfigError, match="but --initial-advertise-peer-urls is"):
        parse(
            [argument.replace("node1", "node2") for argument in arguments],
            {},
            Machine(resolve=lambda host: [addresses.get(host, host)]),
        )


def test_version() -> None:
    with pytest.raises(VersionRequested):
        parse(["--version", "--election-timeout", "1"], {"ETCD_SNAPSHOT_COUNT": "x"})
    assert parsed("--version=false").name == "default"


def test_a_member_without_fsync_warns_of_lost_writes() -> None:
    (warning,) = parsed("--unsafe-no-fsync").warnings
    assert "ACKNOWLEDGED WRITES ARE LOST" in warning


def test_help_shows_every_default() -> None:
    plain = parse([], {})
    shown = [argument for flag in FLAGS if flag.default for argument in (f"--{flag.name}={flag.default}",)]
    assert parse(shown, {}) == plain
    text = help_text(FLAGS)
    for flag in FLAGS:
        assert f"  --{flag.name} '{flag.default}'\n    {flag.help}\n" in text


NAMES = st.sampled_from([flag.name.replace("*", "x") for flag in (*FLAGS, *FOREIGN)])
VALUES = st.one_of(
    st.text(max_size=20),
    st.sampled_from(["", "true", "0", "1", "5", "http://127.0.0.1:1", "https://a:1", "a=http://a:1", "new", "--", "-"]),
)
ARGUMENTS = st.one_of(
    VALUES,
    st.builds("{}{}".format, st.sampled_from(["-", "--", "---", ""]), NAMES),
    st.builds("{}{}={}".format, st.sampled_from(["-", "--"]), NAMES, VALUES),
)
VARIABLES = st.one_of(
    NAMES.map(lambda name: "ETCD_" + name.upper().replace("-", "_")), st.text(max_size=9).map("ETCD_".__add__)
)


@pytest.mark.long
@given(st.lists(ARGUMENTS, max_size=6), st.dictionaries(VARIABLES, VALUES, max_size=3))
def test_any_input_gives_a_configuration_or_a_config_error(arguments: list[str], environment: dict[str, str]) -> None:
    try:
        config = parse(arguments, environment)
    except (ConfigError, HelpRequested, VersionRequested, PrintRequested):
        return
    assert config.election_timeout_ms >= 5 * config.heartbeat_interval_ms > 0
    assert config.name in config.initial_cluster
    assert config.listen_client_urls
    assert config.advertise_client_urls


def outcome(arguments: list[str], environment: dict[str, str]) -> Config | str:
    try:
        return parse(arguments, environment)
    except ConfigError as reason:
        return str(reason)


@pytest.mark.long
@given(st.lists(st.sampled_from([flag for flag in FLAGS if flag.default and flag.in_environment]), unique=True))
def test_environment_and_command_line_give_the_same_configuration(flags: list[Any]) -> None:
    arguments = [f"--{flag.name}={flag.default}" for flag in flags]
    environment = {"ETCD_" + flag.name.upper().replace("-", "_"): flag.default for flag in flags}
    assert outcome(arguments, {}) == outcome([], environment)


@pytest.mark.parametrize(
    ("text", "seconds"), [("0", 600.0), ("-1s", 600.0), ("1m30s", 90.0), ("1ms", 0.1), ("2000000000", 2.0)]
)
def test_the_interval_of_progress_reports_is_read_as_in_etcd(text: str, seconds: float) -> None:
    config = parsed(f"--experimental-watch-progress-notify-interval={text}")
    assert config.experimental_watch_progress_notify_interval == pytest.approx(seconds)


@pytest.mark.parametrize(("mode", "retention"), [("revision", "x"), ("periodic", "5m3")])
def test_a_retention_that_has_no_meaning_is_an_error(mode: str, retention: str) -> None:
    reason = reason_against(f"--auto-compaction-mode={mode}", f"--auto-compaction-retention={retention}")
    assert "-auto-compaction-retention" in reason


def test_a_single_tls_version_can_be_required() -> None:
    assert parsed("--tls-min-version=TLS1.3 --tls-max-version=TLS1.3").tls_max_version == "TLS1.3"


def test_several_urls_may_leave_the_choice_of_their_port_to_the_system() -> None:
    url = "http://127.0.0.1:0"
    assert parsed(f"--listen-peer-urls={url} --listen-metrics-urls={url}").listen_metrics_urls[0].port == 0


def test_initial_cluster_must_have_the_advertised_scheme() -> None:
    reason = reason_against("--initial-cluster=default=https://a:1", "--initial-advertise-peer-urls=http://a:1")
    assert reason.startswith("--initial-cluster has default=https://a:1 but")


def test_host_names_and_their_addresses_may_have_different_orders() -> None:
    machine = Machine(resolve=lambda host: [{"a": "10.0.0.2", "b": "10.0.0.1"}.get(host, host)])
    named, advertised = "default=http://a:1,default=http://b:1", "http://10.0.0.1:1,http://10.0.0.2:1"
    config = parse([f"--initial-cluster={named}", f"--initial-advertise-peer-urls={advertised}"], {}, machine)
    assert config.initial_cluster == {"default": ("http://a:1", "http://b:1")}


@pytest.mark.parametrize("retention", ["0", "0s"])
def test_a_retention_of_zero_is_allowed_for_revisions(retention: str) -> None:
    config = parsed(f"--auto-compaction-mode=revision --auto-compaction-retention={retention}")
    assert config.auto_compaction_retention == (0, 0)


def test_help_has_each_heading_once() -> None:
    text = help_text(FLAGS)
    assert {text.count(f"\n{flag.section}:\n") for flag in FLAGS} == {1}


def test_a_hint_never_names_a_removed_flag() -> None:
    assert "peer-bind-addr?" not in reason_against("--peer-bind-addrs=a")


def test_an_empty_initial_cluster_means_this_member_alone() -> None:
    assert parsed("--name=a --initial-cluster=").initial_cluster == {"a": ("http://localhost:2380",)}


def test_required_certificates_give_a_warning_if_the_url_is_http() -> None:
    (warning,) = parsed("--client-cert-auth --trusted-ca-file=ca.pem").warnings
    assert warning.startswith("The scheme of client url http://localhost:2379 is HTTP")


def test_an_empty_list_of_origins_or_hosts_allows_all() -> None:
    config = parsed("--cors= --host-whitelist=")
    assert config.cors == config.host_whitelist == {"*"}


def test_a_periodic_retention_may_be_a_time() -> None:
    assert parsed("--auto-compaction-retention=30m").auto_compaction_retention == (0, 1800)


def test_equal_peer_urls_need_no_dns() -> None:
    assert parse([], {}, Machine(resolve=Mock(side_effect=OSError))) == parse([], {})
