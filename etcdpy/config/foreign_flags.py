"""Flags of etcd, up to version 3.6, that this server does not support.

A command line or an environment made for etcd either works here, or fails with a clear reason. Flags without effect are
ignored with a warning. Flags that would change the behaviour are unsupported, and so are the flags of etcd 0.4.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from etcdpy.config.flag_values import boolean, choice, text, unsupported
from etcdpy.config.flags import Flag

_DISCOVERY = "discovery by URL is not supported"
_USE_SRV = f"{_DISCOVERY}, use --initial-cluster or --discovery-srv"
_PROXY = "proxy mode is not supported"
_STDERR = "the log goes to stderr"
_V3 = "it belongs to etcd's v3 engine"
_V2 = "see --enable-v2"

_IGNORED: dict[str, tuple[Callable[[str], Any], str]] = {
    "backend-*": (text, _V3),
    "experimental-initial-corrupt-check": (boolean, _V3),
    "experimental-enable-lease-checkpoint": (boolean, _V3),
    "experimental-peer-skip-client-san-verification": (boolean, "it is not supported"),
    "experimental-*": (text, "it is experimental in etcd"),
    "pre-vote": (boolean, "elections always begin with a pre-vote"),
    "initial-election-tick-advance": (boolean, "the first election starts once a majority of the members is connected"),
    "logger": (text, "see --log-format"),
    "log-outputs": (text, _STDERR),
    "log-output": (text, _STDERR),
    "log-rotation-config-json": (text, _STDERR),
    "enable-log-rotation": (boolean, _STDERR),
    "log-package-levels": (text, "see --log-level"),
    "enable-pprof": (boolean, "this server is not written in Go"),
    "metrics": (choice("basic", "extensive"), "all metrics are exported"),
    "discovery-fallback": (choice("exit", "proxy"), _DISCOVERY),
    "discovery-proxy": (text, _DISCOVERY),
    "proxy-*": (text, _PROXY),
    "v2-deprecation": (text, _V2),
    "socket-reuse-address": (boolean, "it is always on"),
    "socket-reuse-port": (boolean, "it is not supported"),
    "socket-options": (text, "it is not supported"),
    "raft-read-timeout": (text, "connections between members have fixed time limits"),
    "raft-write-timeout": (text, "connections between members have fixed time limits"),
    "self-signed-cert-validity": (text, "generated certificates are renewed in time"),
    "client-cert-file": (text, _V3),
    "client-key-file": (text, _V3),
    "peer-client-cert-file": (text, "other members see --peer-cert-file"),
    "peer-client-key-file": (text, "other members see --peer-cert-file"),
    "peer-skip-client-san-verification": (boolean, "it is not supported"),
    "listen-curve-preferences": (text, "OpenSSL chooses the curve"),
    "max-learners": (text, "as in etcd 3.5, one member may be added with isLearner"),
    "snapshot-catchup-entries": (text, "see --max-wals"),
    "feature-gates": (text, "it is experimental in etcd"),
    "disable-log-sampling": (boolean, "no log line is left out"),
    "enable-distributed-tracing": (boolean, "it is not supported"),
    "distributed-tracing-*": (text, "it is not supported"),
    "memory-mlock": (boolean, _V3),
    "bootstrap-defrag-threshold-megabytes": (text, _V3),
    "compact-hash-check-time": (text, _V3),
    "compaction-*": (text, _V3),
    "corrupt-check-time": (text, _V3),
    "downgrade-check-time": (text, _V3),
    "warning-*": (text, _V3),
}

_REFUSED: dict[str, tuple[Callable[[str], Any], str]] = {
    "discovery": (unsupported(_USE_SRV, ""), ""),
    "discovery-endpoints": (unsupported(_USE_SRV, ""), ""),
    "discovery-token": (unsupported(_USE_SRV, ""), ""),
    "client-cert-allowed-cn": (unsupported("not supported, use --client-cert-allowed-hostname", ""), ""),
    "listen-client-http-urls": (unsupported("not supported, use --listen-client-urls", ""), ""),
    "experimental-enable-v2v3": (unsupported("not supported, v2 and v3 have separate stores", ""), ""),
    "proxy": (unsupported(f"{_PROXY}, give your clients the URLs of all members", "off"), "off"),
}
"""These would change the server's behaviour, so they can't be ignored. The second value is the harmless default."""

_RENAMED = {
    "addr": "advertise-client-urls",
    "bind-addr": "listen-client-urls",
    "peer-addr": "initial-advertise-peer-urls",
    "peer-bind-addr": "listen-peer-urls",
    "peers": "initial-cluster",
    "peers-file": "initial-cluster",
    "peer-heartbeat-interval": "heartbeat-interval",
    "peer-election-timeout": "election-timeout",
    "n": "name",
    "d": "data-dir",
    "v": "log-level=debug",
    "vv": "log-level=debug",
}
"""Names of flags in etcd 0.4, with their names since 2.0."""

_DROPPED = (
    *("cluster-active-size", "cluster-remove-delay", "cluster-sync-interval", "config", "cpuprofile", "force"),
    *("http-read-timeout", "http-write-timeout", "max-cluster-size", "max-result-buffer", "max-retry-attempts"),
    *("retry-interval", "snapshot", "trace", "web-url"),
)
"""Flags of etcd 0.4 without a replacement."""


FOREIGN = (
    *(Flag(name, parse, default) for name, (parse, default) in _REFUSED.items()),
    *(Flag(name, parse, ignored=reason) for name, (parse, reason) in _IGNORED.items()),
    *(Flag(name, text, removed=f"use --{new}") for name, new in _RENAMED.items()),
    *(Flag(name, text, removed="leave it out") for name in _DROPPED),
)
"""Exact names come first, because patterns such as `proxy-*` would also match them."""
