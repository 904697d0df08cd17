"""Flags of etcd, up to version 3.7, that this server does not support.

A command line or an environment made for etcd starts a member here, too, and each flag without effect gets a warning.
No flag in this file restricts access: those are fields of `Config`. Discovery by URL and proxy mode are refused at the
first start, because ignoring them would found a cluster of one.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Any

from etcdpy.base.golang.quote import quote
from etcdpy.server.config.flag_values import boolean, flag_or_text, lenient_choice, text, unsupported
from etcdpy.server.config.flags import ConfigError, Flag, Given

_DISCOVERY = "discovery by URL is not supported"
_USE_SRV = f"{_DISCOVERY}, use --initial-cluster or --discovery-srv, or --discovery-token"
_PROXY = "proxy mode is not supported"
_ROTATION = "use logrotate with copytruncate"
_BBOLT = "it tunes etcd's database file, and here the keys are in memory"
_TRACING = "distributed tracing is not supported"
_LEASES = "a restart or a new leader gives a lease its whole TTL, but only once between two renewals"
_NO_PREFIX = "its name has no prefix"
_WITHOUT_PREFIX = (
    "feature-gates log-output log-outputs logger discovery-cacert discovery-cert discovery-dial-timeout discovery-key"
    " discovery-keepalive-time discovery-keepalive-timeout discovery-password discovery-request-timeout discovery-user"
)

_TEXTS = {
    _BBOLT: "backend-batch-interval backend-batch-limit backend-bbolt-freelist-type backend-*"
    " bootstrap-defrag-threshold-megabytes compaction-batch-limit compaction-sleep-interval compaction-*",
    _DISCOVERY: "discovery-fallback discovery-proxy",
    "it is a section of the configuration file": "discovery-config",
    _PROXY: "proxy-*",
    _ROTATION: "log-rotation-config-json",
    _TRACING: "distributed-tracing-sampling-rate distributed-tracing-*",
    "all metrics are exported": "metrics",
    "connections between members have fixed timeouts": "raft-read-timeout raft-write-timeout",
    "downgrades are not supported": "downgrade-check-time",
    "generated certificates last ten years": "self-signed-cert-validity",
    "OpenSSL chooses the curve": "listen-curve-preferences",
    "see --log-level": "log-package-levels",
    "see --max-wals": "snapshot-catchup-entries",
    "the JSON gateway opens no connection of its own": "client-cert-file client-key-file",
    "the limits for warnings are fixed": "warning-*",
    "this server is not written in Go": "grpc-*",
    "v2 and v3 have separate stores": "enable-v2v3",
}
_BOOLEANS = {
    _BBOLT: "memory-mlock stop-grpc-service-on-defrag txn-mode-write-with-shared-buffer",
    _LEASES: "enable-lease-checkpoint enable-lease-checkpoint-persist",
    _ROTATION: "enable-log-rotation",
    _TRACING: "enable-distributed-tracing",
    "elections always begin with a pre-vote": "pre-vote",
    "it is always on": "socket-reuse-address",
    "no log line is left out": "disable-log-sampling",
    "the first election starts once a majority of the members is connected": "initial-election-tick-advance",
    "this server is not written in Go": "enable-pprof",
}
_OF_0_4 = {
    "it belongs to etcd 0.4": "cluster-active-size cluster-remove-delay cluster-sync-interval force max-result-buffer"
    " max-retry-attempts retry-interval snapshot",
    "it belongs to etcd's tests": "test.coverprofile test.outputdir",
    "see --config-file": "config",
    "see --election-timeout": "peer-election-timeout",
    "see --heartbeat-interval": "peer-heartbeat-interval",
    "see --log-level": "v vv",
}
"""For each reason, the flags that are ignored. etcd ignores the last kind, too."""

_CHOICES = {
    "backend-bbolt-freelist-type": lenient_choice("array", "map", otherwise="map"),
    "discovery-fallback": lenient_choice("exit", "proxy", otherwise="exit"),
    "metrics": lenient_choice("basic", "extensive", otherwise="extensive"),
}

FIRST_START: Mapping[str, Callable[[str], str]] = {
    "discovery": unsupported(_USE_SRV, ""),
    "proxy": unsupported(f"{_PROXY}, give your clients the URLs of all members", "off", ""),
}
"""As in etcd, these don't matter once the member has data."""

_RENAMED = {
    "addr": "advertise-client-urls",
    "bind-addr": "listen-client-urls",
    "peer-addr": "initial-advertise-peer-urls",
    "peer-bind-addr": "listen-peer-urls",
    "peers": "initial-cluster",
    "peers-file": "initial-cluster",
    "n": "name",
    "d": "data-dir",
}
"""Names of flags in etcd 0.4, with their names since 2.0."""

_DROPPED = ("cpuprofile", "http-read-timeout", "http-write-timeout", "max-cluster-size", "trace", "web-url")
"""Flags of etcd 0.4 without a replacement."""


def _ignored(flags: Mapping[str, str], parse: Callable[[str], Any], prefix: str = "") -> list[Flag]:
    return [
        Flag(prefix + name, _CHOICES.get(name, parse), ignored=reason)
        for reason, names in flags.items()
        for name in names.split()
    ]


_IGNORED = [
    *(flag for prefix in ("", "experimental-") for flag in _ignored(_TEXTS, text, prefix)),
    *(flag for prefix in ("", "experimental-") for flag in _ignored(_BOOLEANS, boolean, prefix)),
    *_ignored(_OF_0_4, flag_or_text),
]
"""Many flags have the prefix in one version of etcd, and not in the next."""

FOREIGN = (
    *(Flag(name, text) for name in FIRST_START),
    *sorted(_IGNORED, key=lambda flag: flag.name.endswith("*")),
    *_ignored({_NO_PREFIX: _WITHOUT_PREFIX}, text, "experimental-"),
    *_ignored(
        {_NO_PREFIX: "discovery-insecure-skip-tls-verify discovery-insecure-transport"}, boolean, "experimental-"
    ),
    Flag("experimental-*", text, ignored="it is experimental in etcd"),
    Flag("socket-options", text, ignored="see --socket-reuse-port"),
    *(Flag(name, text, removed=f"use --{new}") for name, new in _RENAMED.items()),
    *(Flag(name, text, removed="leave it out") for name in _DROPPED),
)
"""Exact names come first, because patterns such as `backend-*` would also match them."""


def first_start_warnings(given: Given, has_data: bool) -> Iterator[str]:
    """Raises ConfigError if a member without data has a flag of `FIRST_START`."""
    for name, setting in given.settings.items():
        try:
            FIRST_START.get(name, text)(setting.text)
        except ValueError as error:
            if not has_data:
                shown = f"flag -{name}" if setting.source == f"--{name}" else f"{name} ({setting.source})"
                raise ConfigError(f"invalid value {quote(setting.text)} for {shown}: {error}") from None
            yield f"--{name} is ignored: the member already has data, so {quote(setting.text)} has no effect"
