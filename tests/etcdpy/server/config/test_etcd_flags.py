"""What starts etcd starts a member: with etcd's effect, or with a warning."""

import dataclasses

import pytest

from etcdpy.base.golang.url import Url
from etcdpy.server.config.config import FLAGS, Machine, PrintRequested, parse
from etcdpy.server.config.flags import ConfigError
from etcdpy.server.config.foreign_flags import FIRST_START
from tests.support.etcd_flags import EXAMPLES, PAGE, TABLE, table

HAS_DATA = Machine(has_data=lambda config: True)
NEEDS = {
    "listen-client-urls": "advertise-client-urls",
    "peer-cert-file": "peer-key-file",
    "peer-key-file": "peer-cert-file",
}


def in_each_form(names):
    values = {name: EXAMPLES[name] for name in names}
    yield parse([word for name, value in values.items() for word in (f"--{name}", value) if word], {}, HAS_DATA)
    variables = {"ETCD_" + name.upper().replace("-", "_"): value or "true" for name, value in values.items()}
    yield parse([], variables, HAS_DATA)
    content = "".join(f"{name}: {repr(value) if value else 'true'}\n" for name, value in values.items())
    yield parse(["--config-file=etcd.yml"], {}, HAS_DATA._replace(read_file=lambda path: content))


@pytest.mark.long
def test_every_flag_is_accepted_as_argument_as_variable_and_in_a_file():
    for name in set(EXAMPLES) - {"config-file"}:
        configs = list(in_each_form([name, NEEDS.get(name, name)]))
        first, *others = (dataclasses.replace(config, warnings=()) for config in configs)
        assert others == [first, first], name
        if name != "proxy" and name not in (flag.name for flag in FLAGS):
            assert all(f"{name} is ignored: " in config.warnings[0] for config in configs), name


def test_the_table_in_the_documentation_is_current():
    assert TABLE.search(PAGE.read_text())[0] == table(), "run python -m tests.support.etcd_flags"


@pytest.mark.parametrize(
    ("arguments", "field", "value", "warning"),
    [
        ("--max-request-bytes=104857600", "max_request_bytes", 32 << 20, "so 33554432 applies"),
        ("--max-request-bytes=0", "max_request_bytes", 1_572_864, "so 1572864 applies"),
        ("--bcrypt-cost=3", "bcrypt_cost", 10, "so 10 applies"),
        ("--client-cert-auth", "client_cert_auth", True, "is HTTP while --client-cert-auth is enabled"),
        ("--peer-client-cert-auth", "peer_client_cert_auth", True, "is HTTP while --peer-client-cert-auth is enabled"),
        ("--key-file=k", "key_file", "k", "Ignored key/cert files"),
        ("--auto-compaction-retention=-1h", "auto_compaction_retention", (0, 0), "nothing is compacted"),
        ("--auto-compaction-mode=revision --auto-compaction-retention=1h", "name", "default", "nothing is compacted"),
        ("--advertise-client-urls=http://$(A):1,http://b:1", "advertise_client_urls", (Url("http", "b", 1),), "$(A)"),
        (
            "--listen-client-http-urls=http://[::1]:1",
            "listen_client_urls",
            (Url("http", "localhost", 2379), Url("http", "::1", 1)),
            None,
        ),
        ("--auth-token=jwt,ttl=10m", "auth_token_max_age", 600, "are not JWTs"),
        ("--auth-token=jwt,pub-key=a,sign-method=RS256,b=c", "auth_token_max_age", 300, "options are ignored: b"),
        ("--experimental-compaction-batch-limit -1 --name=a", "name", "a", "is ignored"),
        ("-v --name=a", "name", "a", "--v is ignored: see --log-level"),
        ("--auth-token-ttl=1", "auth_token_ttl", 1, None),
        ("--auth-token-ttl=0", "auth_token_ttl", 300, None),
        ("--enable-v2=false", "enable_v2", False, None),
        ("--v2-deprecation=write-only", "enable_v2", False, None),
        ("--v2-deprecation=not-yet", "enable_v2", True, None),
        ("--watch-progress-notify-interval=5s", "watch_progress_notify_interval", 5, None),
        ("--experimental-peer-skip-client-san-verification", "peer_skip_client_san_verification", True, None),
        ("--max-concurrent-streams=0", "max_concurrent_streams", 2**32 - 1, None),
        ("--max-txn-ops=0", "max_txn_ops", 0, None),
        ("--quota-backend-bytes=+5", "quota_backend_bytes", 5, None),
        ("--log-level=Warning", "log_level", "warn", None),
        ("--log-format=console", "log_format", "text", None),
        ("--tls-min-version=", "tls_min_version", "TLS1.2", None),
        ("--auto-compaction-mode= --auto-compaction-retention=", "auto_compaction_mode", "periodic", None),
        ("--host-whitelist=Etcd.Example.,[::1]", "host_whitelist", {"etcd.example", "::1"}, None),
        ("--initial-cluster-token=a\udcff", "initial_cluster_token", "a\ufffd", None),
        ("--listen-peer-urls=", "listen_peer_urls", (Url("http", "localhost", 2380),), None),
        ("--listen-peer-urls=http://u@[::1]:007?a", "listen_peer_urls", (Url("http", "::1", 7),), None),
        ("--listen-metrics-urls=unix://localhost:1", "listen_metrics_urls", (Url("unix", "localhost:1", 0),), None),
        ("--listen-metrics-urls=unix:///a%20b", "listen_metrics_urls", (Url("unix", "/a b", 0),), None),
        (
            "--name=a --initial-cluster=default=http://localhost:2380",
            "initial_cluster",
            {"a": ("http://localhost:2380",)},
            None,
        ),
        (
            "--listen-peer-urls=http://0.0.0.0:2380 --initial-cluster=default=http://10.0.0.1:2380",
            "initial_advertise_peer_urls",
            (Url("http", "10.0.0.1", 2380),),
            None,
        ),
    ],
)
def test_unusual_values(arguments, field, value, warning):
    config = parse(arguments.split(), {})
    assert getattr(config, field) == value
    assert [warning in each for each in config.warnings] == [True] if warning else not config.warnings
    with pytest.raises(PrintRequested) as printed:
        parse([*arguments.split(), "--print-config"], {})
    if "\udcff" not in arguments:
        again = parse(["--config-file=a"], {}, Machine(read_file=lambda path: printed.value.text))
        assert getattr(again, field) == value


@pytest.mark.parametrize("name", FIRST_START)
def test_discovery_and_proxy_mode_are_refused_only_at_the_first_start(name):
    with pytest.raises(ConfigError, match=f"-{name}: .* not supported"):
        parse([f"--{name}=on"], {})
    assert parse([f"--{name}=on"], {}, HAS_DATA).warnings == (
        f'--{name} is ignored: the member already has data, so "on" has no effect',
    )


CHOICES = {
    "auth-guest": "none",
    "auth-token": "simple",
    "auto-compaction-mode": "revision",
    "backend-bbolt-freelist-type": "array",
    "discovery-fallback": "exit",
    "enable-v2": "false",
    "fast-lane": "off",
    "initial-cluster-state": "existing",
    "log-format": "json",
    "log-level": "debug",
    "log-outputs": "stdout",
    "logger": "zap",
    "metrics": "basic",
    "pre-vote": "true",
    "proxy": "off",
    "tls-max-version": "TLS1.2",
    "tls-min-version": "TLS1.3",
    "v2-deprecation": "not-yet",
    "v2-quirks": "etcd",
}


@pytest.mark.parametrize(("name", "right"), CHOICES.items())
def test_a_value_from_a_fixed_set_is_understood_or_named(name, right):
    expected = dataclasses.replace(parse([f"--{name}={right}"], {}, HAS_DATA), warnings=())
    for value in (right.swapcase(), f"{right}."):
        machine = HAS_DATA._replace(read_file={"a": f"{name}: {value}"}.get)
        variable = "ETCD_" + name.upper().replace("-", "_")
        for source in (([f"--{name}={value}"], {}), ([], {variable: value}), (["--config-file=a"], {})):
            try:
                config = parse(*source, machine)
                said, is_understood = str(config.warnings), dataclasses.replace(config, warnings=()) == expected
            except ConfigError as error:
                said, is_understood = str(error), False
            assert value in said or (is_understood and not value.endswith(".")), source


def test_discovery_in_the_sections_of_etcd_s_file_is_printed_without_the_password():
    client = "{endpoints: [a, b], dial-timeout: 3000000000, secure: {cacert: c},"
    client += " auth: {username: u, password: hush, token: x}}"
    machine = Machine(read_file=lambda path: f"discovery-config: {{token: t, client: {client}}}")
    flags = [
        f"--discovery-{one}"
        for one in ("token=t", "endpoints=a,b", "dial-timeout=3s", "cacert=c", "user=u", "password=hush")
    ]
    assert dataclasses.replace(parse(["--config-file=a"], {}, machine), warnings=()) == parse(flags, {})
    with pytest.raises(PrintRequested) as printed:
        parse([*flags, "--discovery-user=u:hush", "--print-config"], {})
    assert "hush" not in printed.value.text


@pytest.mark.parametrize(
    "flag",
    [
        "--discovery-token=",
        "--initial-cluster=a=http://a:1",
        "--discovery-srv=a",
        "--initial-cluster-state=existing",
        "--discovery-key=k",
    ],
)
def test_what_conflicts_with_discovery_is_refused(flag):
    with pytest.raises(ConfigError, match=flag.partition("=")[0]):
        parse(["--discovery-token=t", "--discovery-endpoints=a", flag], {})
