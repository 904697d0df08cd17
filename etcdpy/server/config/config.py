"""Turns the arguments and the environment, or a configuration file, into a `Config`.

This module uses neither disk nor network: the caller passes functions for that, see `Machine`.
"""

from __future__ import annotations

import dataclasses
import errno
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from etcdpy.base.names.urls import Resolve
from etcdpy.server.config import checks
from etcdpy.server.config.checks import ELECTION_HEARTBEATS, MAX_ELECTION_TIMEOUT_MS
from etcdpy.server.config.config_file import ignored_beside_file, read_config_file
from etcdpy.server.config.feature_gates import GATE_OF_FLAG
from etcdpy.server.config.fields import (
    DEFAULT_CLIENT_URL,
    DEFAULT_PEER_URL,
    DEFAULT_SNAPSHOT_COUNT,
    FIELDS,
    MAX_REQUEST_BYTES,
    MAX_WATCH_HISTORY,
    Config,
    Section,
)
from etcdpy.server.config.flag_values import (
    Value,
    advertised_urls,
    boolean,
    duration,
    integer,
    lenient_choice,
    optional,
    outputs,
    progress_interval,
)
from etcdpy.server.config.flags import Flag, Given, Setting, read_flags
from etcdpy.server.config.foreign_flags import FOREIGN, first_start_warnings
from etcdpy.server.config.printed_config import DEFAULT, config_file_text
from etcdpy.server.config.srv_records import Lookup, find_members, record_names
from etcdpy.server.config.token_options import jwt_options

__all__ = [
    "DEFAULT_SNAPSHOT_COUNT",
    "ELECTION_HEARTBEATS",
    "FLAGS",
    "MAX_ELECTION_TIMEOUT_MS",
    "MAX_REQUEST_BYTES",
    "MAX_WATCH_HISTORY",
    "NOTHING",
    "Config",
    "Machine",
    "PrintRequested",
    "Section",
    "Value",
    "VersionRequested",
    "parse",
]


class VersionRequested(Exception):
    """The command line has `--version`, and no errors."""


class PrintRequested(Exception):
    """The configuration is valid, and has `--print-config`. `text` is the configuration file."""

    def __init__(self, text: str, warnings: Sequence[str]) -> None:
        super().__init__(text)
        self.text = text
        self.warnings = warnings


_EXPERIMENTAL = {
    "experimental-watch-progress-notify-interval": (progress_interval, "10m"),
    "experimental-peer-skip-client-san-verification": (boolean, "false"),
    "experimental-max-learners": (integer(0), "1"),
    "experimental-corrupt-check-time": (duration, "1m"),
    "experimental-compact-hash-check-time": (duration, "1m"),
}
"""Their names in etcd 3.6 have no prefix."""
_OTHER_NAMES = (
    *(
        Flag(name, parse, default, "Deprecated", f"The same as --{name.removeprefix('experimental-')}.")
        for name, (parse, default) in _EXPERIMENTAL.items()
    ),
    *(
        Flag(name, boolean, "", "Deprecated", f"The same as {gate} in --feature-gates.")
        for name, gate in GATE_OF_FLAG.items()
    ),
    Flag(
        "v2-deprecation",
        lenient_choice(
            "not-yet", "write-only", "write-only-skip-check", "write-only-drop-data", "gone", otherwise="write-only"
        ),
        "not-yet",
        "Deprecated",
        "Any value but 'not-yet' makes false the default of --enable-v2.",
    ),
    Flag(
        "logger",
        lenient_choice("zap", "capnslog", otherwise="capnslog"),
        "",
        "Deprecated",
        "'zap' makes json the default of --log-format.",
    ),
    Flag("log-output", outputs, "", "Deprecated", "The same as --log-outputs."),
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

FLAGS = (_CONFIG_FILE, _PRINT_CONFIG, *FIELDS, *_OTHER_NAMES)
"""The flags in `--help`."""

_IN_FILE = (*FIELDS, *_OTHER_NAMES, *FOREIGN)
_ACCEPTED = (*FLAGS, _VERSION, *FOREIGN)


def _no_file(path: str) -> str:
    raise FileNotFoundError(errno.ENOENT, "No such file or directory", path)


class Machine(NamedTuple):
    """The functions through which `parse` uses disk and network. The default has no data, files or DNS servers.

    `has_data` says whether the member already has data. Then `--initial-cluster` no longer matters, as in etcd.
    `resolve` returns a host's addresses: as in etcd, `--initial-cluster` may contain the host name and
    `--initial-advertise-peer-urls` the address. `read_file` returns the text of a file, or raises OSError.
    """

    has_data: Callable[[Config], bool] = lambda config: False
    resolve: Resolve = lambda host: [host]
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
    config = _complete(given.values)
    if tokens := given.settings.get("auth-token"):
        config = dataclasses.replace(config, jwt=jwt_options(tokens.text))
    checks.validate(config, given.values)
    is_printed = command_line.values.get(_PRINT_CONFIG.name)
    has_data = machine.has_data(config)
    given.warnings.extend(first_start_warnings(given, has_data))
    if has_data:
        config = dataclasses.replace(config, discovery_endpoints=())
    elif config.discovery_token or config.discovery_endpoints:
        checks.validate_discovery_service(config, given.values)
    else:
        if not config.discovery_srv:
            checks.validate_initial_cluster(config, machine.resolve)
        elif not is_printed:
            (own_url,) = config.initial_advertise_peer_urls
            names = record_names(config.discovery_srv, config.discovery_srv_name)
            members = find_members(names, config.name, own_url, machine.srv_records, machine.resolve)
            config = dataclasses.replace(config, initial_cluster=members)
    config = dataclasses.replace(config, warnings=(*given.warnings, *checks.warnings(config)))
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
        given.settings["advertise-client-urls"] = Setting(
            advertised_urls(DEFAULT_CLIENT_URL), DEFAULT_CLIENT_URL, DEFAULT
        )
        given.warnings.append(f"advertise-client-urls is not given: clients are told to use {DEFAULT_CLIENT_URL}")
    given.warnings.extend(ignored_beside_file(command_line, environ, (_CONFIG_FILE.name, _PRINT_CONFIG.name)))
    return given


def _printed(config: Config, given: Given) -> str:
    """Defaults that depend on other settings are printed with their value."""
    members = [f"{name}={url}" for name, urls in config.initial_cluster.items() for url in urls]
    dependent = {
        "data-dir": config.data_dir,
        "log-format": config.log_format,
        "log-outputs": ",".join(config.log_outputs),
        "initial-cluster": "" if config.discovery_srv or config.discovery_token else ",".join(members),
        "initial-advertise-peer-urls": ",".join(map(str, config.initial_advertise_peer_urls)),
    }
    defaults = {name: Setting(text, text, DEFAULT) for name, text in dependent.items()}
    defaults["enable-v2"] = Setting(config.enable_v2, str(config.enable_v2), DEFAULT)
    flags = (
        *FIELDS,
        *(flag for flag in _OTHER_NAMES if flag.name in given.settings and flag.name not in _EXPERIMENTAL),
    )
    settings = {**defaults, **_without_prefix(given.settings)}
    for name, shown in (("discovery-user", config.discovery_user.partition(":")[0]), ("discovery-password", "")):
        if name in settings and settings[name].text != shown:
            settings[name] = Setting(shown, shown, f"{settings[name].source}, without the password")
    return config_file_text(flags, settings)


def _without_prefix(given: Mapping[str, Value]) -> dict[str, Value]:
    return {**{name.removeprefix("experimental-"): given[name] for name in _EXPERIMENTAL if name in given}, **given}


def _complete(given: Mapping[str, Any]) -> Config:
    """Adds defaults that depend on other flags, and values of deprecated flags."""
    given = _without_prefix(given)
    config = Config(**{field: given[flag.name] for flag, field in FIELDS.items() if flag.name in given})
    gates = {gate: given[name] for name, gate in GATE_OF_FLAG.items() if name in given}
    changes: dict[str, Any] = {
        "feature_gates": {**gates, **config.feature_gates},
        "data_dir": config.data_dir or f"{config.name}.etcd",
        "snapshot_count": config.snapshot_count or DEFAULT_SNAPSHOT_COUNT,
        "listen_client_urls": tuple(dict.fromkeys((*config.listen_client_urls, *config.listen_client_http_urls))),
        "enable_v2": given.get("enable-v2", given.get("v2-deprecation", "") in ("", "not-yet")),
        "log_format": given.get("log-format", "json" if given.get("logger") == "zap" else config.log_format),
        "log_outputs": given.get("log-outputs", given.get("log-output", config.log_outputs)),
        **_own_peer_urls(config, given),
    }
    if given.get("debug"):
        changes["log_level"] = "debug"
    for prefix in ("", "peer-"):
        if given.get(f"{prefix}ca-file"):
            field = prefix.replace("-", "_")
            changes |= {f"{field}trusted_ca_file": given[f"{prefix}ca-file"], f"{field}client_cert_auth": True}
    return dataclasses.replace(config, **changes)


def _own_peer_urls(config: Config, given: Mapping[str, Any]) -> dict[str, Any]:
    """Each of `--initial-cluster` and `--initial-advertise-peer-urls` can follow from the other. Sample files spell out
    the default of the first. For the second, etcd takes the machine's address if the member listens on all."""
    advertised = tuple(map(str, config.initial_advertise_peer_urls))
    is_default = config.initial_cluster == {"default": (DEFAULT_PEER_URL,)}
    if not given.get("initial-cluster") or (is_default and config.name != "default"):
        return {"initial_cluster": {config.name: advertised}}
    own = config.initial_cluster.get(config.name)
    if own and advertised == (DEFAULT_PEER_URL,) and config.listen_peer_urls[0].host == "0.0.0.0":
        return {"initial_advertise_peer_urls": advertised_urls(",".join(own))}
    return {}
