"""The configuration of a member: one line for each flag, all values parsed, with etcd 3.4's names and defaults.

To add a flag, add a field to `Config`. The flag has the field's name unless `flag` gives another; units come last in a
field's name. This module uses neither disk nor network: the caller passes functions for that, see `Machine`.
"""

from __future__ import annotations

import dataclasses
import errno
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple, TypeVar

from etcdpy.config.config_file import ignored_beside_file, read_config_file
from etcdpy.config.flag_values import (
    advertised_urls,
    allow_list,
    boolean,
    choice,
    comma_separated,
    duration,
    initial_cluster,
    integer,
    level,
    listen_urls,
    maximum,
    optional,
    optional_listen_urls,
    progress_interval,
    quota,
    retention,
    stream_limit,
    switch,
    text,
    token_max_age,
    token_ttl,
)
from etcdpy.config.flags import ConfigError, Flag, Given, Setting, read_flags
from etcdpy.config.foreign_flags import FOREIGN
from etcdpy.config.printed_config import DEFAULT, config_file_text
from etcdpy.config.srv_records import Lookup, find_members, record_names
from etcdpy.golang.quote import quote
from etcdpy.golang.url import Url, parse_url

MAX_ELECTION_TIMEOUT_MS = 50_000
ELECTION_HEARTBEATS = 5
"""An election timeout must be at least this many heartbeat intervals."""
MAX_REQUEST_BYTES = 32 << 20
"""A record of the log and a message between members hold up to twice as much."""
DEFAULT_SNAPSHOT_COUNT = 100_000
MAX_WATCH_HISTORY = 10_000_000

Value = TypeVar("Value")


class VersionRequested(Exception):
    """The command line has `--version`, and no errors."""


class PrintRequested(Exception):
    """The configuration is valid, and has `--print-config`. `text` is the configuration file."""

    def __init__(self, text: str, warnings: Sequence[str]) -> None:
        super().__init__(text)
        self.text = text
        self.warnings = warnings


class Section:
    """A heading of `--help`. A call declares one flag under this heading."""

    def __init__(self, title: str) -> None:
        self._title = title

    def __call__(self, default: str, parse: Callable[[str], Value], help: str, flag: str = "") -> Value:
        """`default` is a text, as on the command line."""
        metadata = {"flag": flag, "parse": parse, "default": default, "section": self._title, "help": help}
        declared: Value = dataclasses.field(default_factory=lambda: parse(default), metadata=metadata)
        return declared


_member = Section("Member")
_clustering = Section("Clustering")
_api = Section("API")
_grpc = Section("gRPC")
_client_tls = Section("TLS for clients")
_peer_tls = Section("TLS between members")
_tls = Section("TLS for both")
_auth = Section("Authentication")
_logging = Section("Logging")
_unsafe = Section("Unsafe")

_CLIENT = "http://localhost:2379"
_PEER = "http://localhost:2380"


@dataclasses.dataclass(frozen=True, kw_only=True)
class Config:
    """A member's settings. `initial_cluster` maps each member's name to its peer URLs; `warnings` are for the log."""

    name: str = _member("default", text, "Human-readable name of this member.")
    data_dir: str = _member("", text, "Directory for this member's data (default: ${name}.etcd).")
    wal_dir: str | None = _member("", optional, "Directory for the write-ahead log (default: in the data directory).")
    snapshot_count: int = _member("100000", integer(0), "Take a snapshot after this many log entries (0: the default).")
    heartbeat_interval_ms: int = _member(
        "100", integer(1), "Time between the leader's heartbeats, in milliseconds.", "heartbeat-interval"
    )
    election_timeout_ms: int = _member(
        "1000",
        integer(1),
        "Time without a leader before a member starts an election, in milliseconds.",
        "election-timeout",
    )
    listen_peer_urls: tuple[Url, ...] = _member(_PEER, listen_urls, "URLs to listen on for other members.")
    listen_client_urls: tuple[Url, ...] = _member(_CLIENT, listen_urls, "URLs to listen on for clients.")
    listen_metrics_urls: tuple[Url, ...] = _member(
        "", optional_listen_urls, "URLs to listen on for /metrics and /health only, without client certificates."
    )
    max_snapshots: int = _member("5", maximum, "Maximum number of snapshot files to keep (0: unlimited).")
    max_wals: int = _member("5", maximum, "Maximum number of write-ahead log files to keep (0: unlimited).")

    initial_advertise_peer_urls: tuple[Url, ...] = _clustering(
        _PEER, advertised_urls, "This member's peer URLs, as the other members reach them."
    )
    initial_cluster: Mapping[str, tuple[str, ...]] = _clustering(
        f"default={_PEER}", initial_cluster, "All members of the cluster, for the first start: name=URL,name=URL."
    )
    initial_cluster_state: str = _clustering(
        "new", choice("new", "existing"), "'new' creates a cluster, 'existing' joins a running one."
    )
    initial_cluster_token: str = _clustering(
        "etcd-cluster", text, "Give each new cluster its own token, so that members never mix clusters up."
    )
    discovery_srv: str | None = _clustering(
        "", optional, "Domain whose DNS SRV records name all members, instead of --initial-cluster."
    )
    discovery_srv_name: str = _clustering(
        "", text, "Suffix of the records: with 'a', etcd-server-ssl-a instead of etcd-server-ssl."
    )
    advertise_client_urls: tuple[Url, ...] = _clustering(
        _CLIENT, advertised_urls, "This member's client URLs, as clients reach them."
    )
    strict_reconfig_check: bool = _clustering(
        "true", boolean, "Reject membership changes that would cost the cluster its quorum."
    )

    quota_backend_bytes: int = _api("0", quota, "Maximum size of the store, in bytes (0: 2 GiB; below 0: unlimited).")
    watch_history: int = _api("1000", integer(1, MAX_WATCH_HISTORY), "How many events a watch can go back.")
    audit_log: str | None = _api("", optional, "File that lists each change with its user, as lines of JSON.")
    max_request_bytes: int = _api(
        "1572864", integer(1, MAX_REQUEST_BYTES), "Maximum size of a client request, in bytes."
    )
    cors: frozenset[str] = _api(
        "*", allow_list, "Origins whose web pages may use the API, separated by commas (*: all)."
    )
    host_whitelist: frozenset[str] = _api(
        "*", allow_list, "Host names that HTTP requests may have in their Host header, separated by commas (*: all)."
    )
    v2_quirks: bool = _api(
        "fixed", switch("fixed", "etcd"), "'fixed' corrects bugs of etcd's v2 API, 'etcd' reproduces them."
    )
    enable_v2: bool = _api("true", boolean, "Serve the v2 API.")
    enable_grpc_gateway: bool = _api("true", boolean, "Serve the v3 API as JSON.")
    max_txn_ops: int = _api("128", integer(1), "Maximum number of operations in a transaction of the v3 API.")
    auto_compaction_mode: str = _api(
        "periodic", choice("periodic", "revision"), "The unit of --auto-compaction-retention: time or revisions."
    )
    auto_compaction_retention: tuple[int, float] = _api(
        "0", retention, "Delete older versions of keys in the v3 API: 30m, 5 (hours), or revisions (0: never)."
    )
    experimental_watch_progress_notify_interval: float = _api(
        "10m",
        progress_interval,
        "Time without events after which a v3 watch with progress_notify gets a report.",
        "watch-progress-notify-interval",
    )
    fast_lane: bool = _api("on", switch("off", "on"), "Serve simple key requests by a faster code path: 'on' or 'off'.")

    max_concurrent_streams: int = _grpc(
        "4294967295", stream_limit, "Maximum number of open streams on one client connection."
    )
    grpc_keepalive_min_time: float = _grpc("5s", duration, "Minimum time between a client's pings.")
    grpc_keepalive_interval: float = _grpc("2h", duration, "Idle time after which a client is pinged (0: never).")
    grpc_keepalive_timeout: float = _grpc(
        "20s", duration, "Close a connection if a ping has no response within this time (0: send no pings)."
    )

    cert_file: str | None = _client_tls("", optional, "Certificate that this member shows to clients.")
    key_file: str | None = _client_tls("", optional, "Private key for --cert-file.")
    client_cert_auth: bool = _client_tls("false", boolean, "Require a valid certificate from every client.")
    trusted_ca_file: str | None = _client_tls("", optional, "CA certificates used to verify client certificates.")
    client_crl_file: str | None = _client_tls("", optional, "List of revoked client certificates (CRL).")
    client_cert_allowed_hostname: str | None = _client_tls(
        "", optional, "Accept only client certificates that are valid for this host name."
    )
    auto_tls: bool = _client_tls(
        "false", boolean, "Serve clients over HTTPS with a generated, self-signed certificate."
    )

    peer_cert_file: str | None = _peer_tls("", optional, "Certificate that this member shows to other members.")
    peer_key_file: str | None = _peer_tls("", optional, "Private key for --peer-cert-file.")
    peer_client_cert_auth: bool = _peer_tls("false", boolean, "Require a valid certificate from every other member.")
    peer_trusted_ca_file: str | None = _peer_tls("", optional, "CA certificates used to verify other members.")
    peer_crl_file: str | None = _peer_tls("", optional, "List of revoked member certificates (CRL).")
    peer_cert_allowed_cn: str | None = _peer_tls("", optional, "Accept only member certificates with this common name.")
    peer_cert_allowed_hostname: str | None = _peer_tls(
        "", optional, "Accept only member certificates that are valid for this host name."
    )
    peer_auto_tls: bool = _peer_tls(
        "false", boolean, "Encrypt traffic between members with generated, self-signed certificates."
    )

    tls_min_version: str = _tls("TLS1.2", choice("TLS1.2", "TLS1.3"), "Oldest TLS version to accept: TLS1.2 or TLS1.3.")
    tls_max_version: str = _tls(
        "", choice("", "TLS1.2", "TLS1.3"), "Newest TLS version to accept (default: the newest available)."
    )
    cipher_suites: tuple[str, ...] = _tls(
        "", comma_separated, "Cipher suites for TLS 1.2, by their names in Go (default: all secure ones)."
    )

    auth_guest: str = _auth(
        "etcd", choice("etcd", "none"), "Access for clients that don't log in: 'etcd' (as in etcd) or 'none'."
    )
    auth_token_ttl: int | None = _auth(
        "", token_ttl, "A v3 token expires if it is unused for this many seconds (0: 300; default: never)."
    )
    auth_token_max_age: float | None = _auth(
        "simple", token_max_age, "With 'jwt,ttl=10m', a v3 token expires this long after its login.", "auth-token"
    )
    bcrypt_cost: int = _auth("10", integer(4, 31), "Work factor of new password hashes (4 to 31).")

    log_level: str = _logging("info", level, "Lowest level to log: debug, info, warn, error, panic or fatal.")
    log_format: str = _logging("text", choice("text", "json"), "Format of the log lines on stderr: text or json.")

    force_new_cluster: bool = _unsafe("false", boolean, "Start a new cluster of one member from this member's data.")
    unsafe_no_fsync: bool = _unsafe(
        "false", boolean, "Don't wait for the disk; acknowledged writes are lost when the machine fails."
    )

    warnings: tuple[str, ...] = ()

    @property
    def watch_progress_notify_interval(self) -> float:
        return self.experimental_watch_progress_notify_interval


def _flag(field: dataclasses.Field[Any]) -> Flag:
    declared = field.metadata
    name = declared["flag"] or field.name.replace("_", "-")
    return Flag(name, declared["parse"], declared["default"], declared["section"], declared["help"])


_FIELDS = {_flag(field): field.name for field in dataclasses.fields(Config) if field.metadata}

_OLD_PROGRESS_INTERVAL = Flag(
    *("experimental-watch-progress-notify-interval", progress_interval, "10m", "Deprecated"),
    "The same as --watch-progress-notify-interval.",
)
_OTHER_NAMES = (
    _OLD_PROGRESS_INTERVAL,
    Flag("debug", boolean, "false", "Deprecated", "The same as --log-level=debug."),
    Flag("ca-file", optional, "", "Deprecated", "The same as --trusted-ca-file and --client-cert-auth."),
    Flag("peer-ca-file", optional, "", "Deprecated", "The same as --peer-trusted-ca-file and --peer-client-cert-auth."),
)
_CONFIG_FILE = Flag(
    "config-file", optional, "", "Configuration file", "File with all settings. Other flags and variables are ignored."
)
_PRINT_CONFIG = Flag(
    *("print-config", boolean, "false", "Configuration file"),
    "Print the configuration as such a file, with the source of each value, and exit.",
    in_environment=False,
)
_VERSION = Flag("version", boolean, in_environment=False)
"""Not read from the environment: container images and scripts set ETCD_VERSION to a version number."""

FLAGS = (_CONFIG_FILE, _PRINT_CONFIG, *_FIELDS, *_OTHER_NAMES)
"""The flags in `--help`."""

_IN_FILE = (*_FIELDS, *_OTHER_NAMES, *FOREIGN)
_ACCEPTED = (*FLAGS, _VERSION, *FOREIGN)


def _no_file(path: str) -> str:
    raise FileNotFoundError(errno.ENOENT, "No such file or directory", path)


class Machine(NamedTuple):
    """The functions through which `parse` uses disk and network. The default has no data, files or DNS servers.

    `has_data` says whether the member already has data. Then `--initial-cluster` no longer matters, as in etcd.
    `resolve` returns a host's address: as in etcd, `--initial-cluster` may contain the host name and
    `--initial-advertise-peer-urls` the address. `read_file` returns the text of a file, or raises OSError.
    """

    has_data: Callable[[Config], bool] = lambda config: False
    resolve: Callable[[str], str] = lambda host: host
    read_file: Callable[[str], str] = _no_file
    srv_records: Lookup = lambda name: ()


NOTHING = Machine()


def parse(argv: Sequence[str], environ: Mapping[str, str], machine: Machine = NOTHING) -> Config:
    """The configuration from the arguments (without the program's name) and the environment, or from `--config-file`.

    Raises ConfigError, HelpRequested, VersionRequested and PrintRequested. Raises OSError if no DNS server answers.
    """
    command_line = read_flags(_ACCEPTED, argv, {})
    if command_line.values.get(_VERSION.name):
        raise VersionRequested
    given = _given(command_line, argv, environ, machine)
    values = {field: given.values[flag.name] for flag, field in _FIELDS.items() if flag.name in given.settings}
    config = _complete(Config(**values, warnings=tuple(given.warnings)), given.values)
    _check_times(config)
    _check_urls(config, given.values)
    _check_discovery(config, given.values)
    _check_tls(config)
    is_printed = command_line.values.get(_PRINT_CONFIG.name)
    if not machine.has_data(config):
        if not config.discovery_srv:
            _check_initial_cluster(config, machine.resolve)
        elif not is_printed:
            (own_url,) = config.initial_advertise_peer_urls
            names = record_names(config.discovery_srv, config.discovery_srv_name)
            members = find_members(names, config.name, own_url, machine.srv_records, machine.resolve)
            config = dataclasses.replace(config, initial_cluster=members)
    config = dataclasses.replace(config, warnings=(*config.warnings, *_warnings(config)))
    if is_printed:
        raise PrintRequested(_printed(config, given), config.warnings)
    return config


def _given(command_line: Given, argv: Sequence[str], environ: Mapping[str, str], machine: Machine) -> Given:
    path = command_line.values.get(_CONFIG_FILE.name) or environ.get("ETCD_CONFIG_FILE")
    if not path:
        return read_flags(_ACCEPTED, argv, environ)
    given = read_config_file(_IN_FILE, path, machine.read_file)
    if "listen-client-urls" in given.settings and "advertise-client-urls" not in given.settings:
        # As in etcd, this is allowed in a file, but not on the command line.
        given.settings["advertise-client-urls"] = Setting(advertised_urls(_CLIENT), _CLIENT, DEFAULT)
        given.warnings.append(f"advertise-client-urls is not given: clients are told to use {_CLIENT}")
    given.warnings.extend(ignored_beside_file(command_line, environ, (_CONFIG_FILE.name, _PRINT_CONFIG.name)))
    return given


def _printed(config: Config, given: Given) -> str:
    """Defaults that depend on other settings are printed with their value."""
    members = [f"{name}={url}" for name, urls in config.initial_cluster.items() for url in urls]
    dependent = {"data-dir": config.data_dir, "initial-cluster": "" if config.discovery_srv else ",".join(members)}
    defaults = {name: Setting(text, text, DEFAULT) for name, text in dependent.items()}
    flags = (*_FIELDS, *(flag for flag in _OTHER_NAMES if flag.name in given.settings))
    return config_file_text(flags, {**defaults, **given.settings})


def _complete(config: Config, given: Mapping[str, Any]) -> Config:
    """Adds defaults that depend on other flags, and values of deprecated flags."""
    changes: dict[str, Any] = {
        "data_dir": config.data_dir or f"{config.name}.etcd",
        "snapshot_count": config.snapshot_count or DEFAULT_SNAPSHOT_COUNT,
    }
    if not config.initial_cluster or "initial-cluster" not in given:
        changes["initial_cluster"] = {config.name: tuple(map(str, config.initial_advertise_peer_urls))}
    if _OLD_PROGRESS_INTERVAL.name in given and "watch-progress-notify-interval" not in given:
        changes["experimental_watch_progress_notify_interval"] = given[_OLD_PROGRESS_INTERVAL.name]
    if given.get("debug"):
        changes["log_level"] = "debug"
    for prefix in ("", "peer-"):
        if given.get(f"{prefix}ca-file"):
            field = prefix.replace("-", "_")
            changes |= {f"{field}trusted_ca_file": given[f"{prefix}ca-file"], f"{field}client_cert_auth": True}
    return dataclasses.replace(config, **changes)


def _check_times(config: Config) -> None:
    heartbeat, election = config.heartbeat_interval_ms, config.election_timeout_ms
    if election < ELECTION_HEARTBEATS * heartbeat:
        raise ConfigError(
            f"--election-timeout[{election}ms] should be at least as {ELECTION_HEARTBEATS} times"
            f" as --heartbeat-interval[{heartbeat}ms]"
        )
    if election > MAX_ELECTION_TIMEOUT_MS:
        raise ConfigError(
            f"--election-timeout[{election}ms] is too long, and should be set less than {MAX_ELECTION_TIMEOUT_MS}ms"
        )
    revisions, seconds = config.auto_compaction_retention
    if config.auto_compaction_mode == "revision" and seconds and not revisions:
        raise ConfigError("--auto-compaction-retention is a time, but --auto-compaction-mode is revision")


def _check_urls(config: Config, given: Mapping[str, Any]) -> None:
    if "listen-client-urls" in given and "advertise-client-urls" not in given:
        raise ConfigError("--advertise-client-urls is required when --listen-client-urls is set explicitly")
    taken = {(url.host, url.port) for url in config.listen_client_urls}
    for kind, urls in (("peer", config.listen_peer_urls), ("metrics", config.listen_metrics_urls)):
        for url in urls:
            if url.port and (url.host, url.port) in taken:
                raise ConfigError(f"--listen-{kind}-urls: another URL already has the address of {url}")
            taken.add((url.host, url.port))


def _check_discovery(config: Config, given: Mapping[str, Any]) -> None:
    if not config.discovery_srv:
        return
    if given.get("initial-cluster"):
        raise ConfigError("--initial-cluster and --discovery-srv are both given: choose one of them")
    if len(config.initial_advertise_peer_urls) > 1:
        raise ConfigError("--discovery-srv needs a single URL in --initial-advertise-peer-urls")


def _check_initial_cluster(config: Config, resolve: Callable[[str], str]) -> None:
    own = config.initial_cluster.get(config.name)
    if own is None:
        raise ConfigError(
            f"--initial-cluster: couldn't find local name {quote(config.name)} in the initial cluster configuration"
        )
    advertised = tuple(map(str, config.initial_advertise_peer_urls))
    if own != advertised and _resolved(own, resolve) != _resolved(advertised, resolve):
        raise ConfigError(
            f"--initial-cluster has {config.name}={','.join(own)}"
            f" but --initial-advertise-peer-urls is {','.join(advertised)}"
        )


def _resolved(urls: Sequence[str], resolve: Callable[[str], str]) -> list[tuple[str, str, int]]:
    return sorted((url.scheme, resolve(url.host), url.port) for url in map(parse_url, urls))


def _check_tls(config: Config) -> None:
    _check_pair(config.cert_file, config.key_file, "")
    _check_pair(config.peer_cert_file, config.peer_key_file, "peer-")
    _check_certificate("client", config.listen_client_urls, config.cert_file, config.auto_tls)
    _check_certificate("metrics", config.listen_metrics_urls, config.cert_file, config.auto_tls)
    _check_certificate("peer", config.listen_peer_urls, config.peer_cert_file, config.peer_auto_tls)
    if config.tls_max_version and config.tls_max_version < config.tls_min_version:
        raise ConfigError("--tls-max-version is older than --tls-min-version")
    if config.client_cert_auth and not config.trusted_ca_file:
        raise ConfigError("--client-cert-auth needs --trusted-ca-file")
    if config.peer_client_cert_auth and not config.peer_trusted_ca_file:
        raise ConfigError("--peer-client-cert-auth needs --peer-trusted-ca-file")


def _check_pair(cert_file: str | None, key_file: str | None, prefix: str) -> None:
    if bool(cert_file) != bool(key_file):
        raise ConfigError(f"--{prefix}cert-file and --{prefix}key-file must both be given, or neither")


def _check_certificate(kind: str, urls: tuple[Url, ...], cert_file: str | None, auto_tls: bool) -> None:
    url = next((url for url in urls if url.is_tls), None)
    if url is not None and not cert_file and not auto_tls:
        prefix = "peer-" if kind == "peer" else ""
        raise ConfigError(
            f"TLS key/cert (--{prefix}cert-file, --{prefix}key-file) must be provided for {kind} url {url}"
            " with HTTPS scheme"
        )


def _warnings(config: Config) -> list[str]:
    kinds = (
        ("client", config.listen_client_urls, config.cert_file, config.client_cert_auth),
        ("peer", config.listen_peer_urls, config.peer_cert_file, config.peer_client_cert_auth),
    )
    found = [  # in etcd's words (`embed/etcd.go`)
        f"The scheme of {kind} url {url} is HTTP while {kind} key/cert files are presented. Ignored key/cert files."
        for kind, urls, cert_file, cert_auth in kinds
        for url in urls
        if not url.is_tls and (cert_file or cert_auth)
    ]
    if config.unsafe_no_fsync:
        found.append(
            "--unsafe-no-fsync: ACKNOWLEDGED WRITES ARE LOST if this machine crashes or loses power; for tests only"
        )
    return found
