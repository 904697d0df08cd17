"""The checks that need several flags. They refuse what can't work or would be unsafe, and warn about the rest."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from etcdpy.base.golang.quote import quote
from etcdpy.base.golang.url import Url
from etcdpy.base.names.resolver import DnsError
from etcdpy.base.names.urls import Resolve, matching
from etcdpy.server.config.fields import Config
from etcdpy.server.config.flags import ConfigError
from etcdpy.server.revision_jump import FIXED_STEP

MAX_ELECTION_TIMEOUT_MS = 50_000
ELECTION_HEARTBEATS = 5
"""An election timeout must be at least this many heartbeat intervals."""


def validate(config: Config, given: Mapping[str, Any]) -> None:
    """`given` has the values of the flags that were given. Raises ConfigError."""
    _check_times(config)
    _check_urls(config, given)
    _check_discovery(config, given)
    _check_tls(config)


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


def _check_urls(config: Config, given: Mapping[str, Any]) -> None:
    if "listen-client-urls" in given and "advertise-client-urls" not in given:
        raise ConfigError("--advertise-client-urls is required when --listen-client-urls is set explicitly")
    taken = {(url.host, url.port) for url in given.get("listen-client-urls", Config().listen_client_urls)}
    if shared := [url for url in config.listen_client_http_urls if (url.host, url.port) in taken]:
        raise ConfigError(f"--listen-client-http-urls: --listen-client-urls already has the address of {shared[0]}")
    taken = {(url.host, url.port) for url in config.listen_client_urls}
    for kind, urls in (("peer", config.listen_peer_urls), ("metrics", config.listen_metrics_urls)):
        for url in urls:
            if (url.port or url.is_unix) and (url.host, url.port) in taken:
                raise ConfigError(f"--listen-{kind}-urls: another URL already has the address of {url}")
            taken.add((url.host, url.port))


def _check_discovery(config: Config, given: Mapping[str, Any]) -> None:
    if not config.discovery_srv:
        return
    if given.get("initial-cluster"):
        raise ConfigError("--initial-cluster and --discovery-srv are both given: choose one of them")
    if len(config.initial_advertise_peer_urls) > 1:
        raise ConfigError("--discovery-srv needs a single URL in --initial-advertise-peer-urls")


def validate_discovery_service(config: Config, given: Mapping[str, Any]) -> None:
    if not (config.discovery_token and config.discovery_endpoints):
        raise ConfigError("both --discovery-token and --discovery-endpoints must be set")
    for other in ("initial-cluster", "discovery-srv"):
        if given.get(other) and given[other] != Config().initial_cluster:
            raise ConfigError(f"--{other} and --discovery-endpoints are both given: choose one of them")
    if config.initial_cluster_state != "new":
        raise ConfigError("--initial-cluster-state=existing needs --initial-cluster instead of --discovery-endpoints")
    _check_pair(config.discovery_cert, config.discovery_key, "discovery-", "")


def validate_initial_cluster(config: Config, resolve: Resolve) -> None:
    """Raises ConfigError, and DnsError if the flags may be right."""
    own = config.initial_cluster.get(config.name)
    if own is None:
        raise ConfigError(
            f"--initial-cluster: couldn't find local name {quote(config.name)} in the initial cluster configuration"
            + _joining_advice(config)
        )
    advertised = tuple(map(str, config.initial_advertise_peer_urls))
    given = f"--initial-cluster has {config.name}={','.join(own)}"
    try:
        is_same = matching(advertised, [own], resolve)
    except DnsError as error:
        raise DnsError(f"cannot tell whether {','.join(advertised)} is this member, as {given}: {error}") from None
    if not is_same:
        problem = f"{given} but --initial-advertise-peer-urls is {','.join(advertised)}"
        if len(own) > len(advertised):
            problem += ". If these URLs belong to different members, give each member a unique name"
        raise ConfigError(problem)


def _joining_advice(config: Config) -> str:
    """Empty unless the flags let this member join a running cluster."""
    if config.initial_cluster_state == "new" and not config.auto_rejoin:
        return ""
    urls = ",".join(map(str, config.initial_advertise_peer_urls))
    return (
        f". To add this member to a running cluster, run `etcdpyctl member add {config.name} {urls}`, and update the"
        " deployment so that --initial-cluster lists it"
    )


def _check_tls(config: Config) -> None:
    if any(url.is_tls for url in (*config.listen_client_urls, *config.listen_metrics_urls)):
        _check_pair(config.cert_file, config.key_file, "")
    if config.peer_cert_file:
        _check_pair(config.peer_client_cert_file, config.peer_client_key_file, "peer-client-")
    _check_pair(config.peer_cert_file, config.peer_key_file, "peer-")
    _check_certificate("client", config.listen_client_urls, config.cert_file, config.auto_tls)
    _check_certificate("metrics", config.listen_metrics_urls, config.cert_file, config.auto_tls)
    _check_certificate("peer", config.listen_peer_urls, config.peer_cert_file, config.peer_auto_tls)
    if config.tls_max_version and config.tls_max_version < config.tls_min_version:
        raise ConfigError("--tls-max-version is older than --tls-min-version")


def _check_pair(cert_file: str | None, key_file: str | None, prefix: str, suffix: str = "-file") -> None:
    if bool(cert_file) != bool(key_file):
        raise ConfigError(f"--{prefix}cert{suffix} and --{prefix}key{suffix} must both be given, or neither")


def _check_certificate(kind: str, urls: tuple[Url, ...], cert_file: str | None, auto_tls: bool) -> None:
    url = next((url for url in urls if url.is_tls), None)
    if url is not None and not cert_file and not auto_tls:
        prefix = "peer-" if kind == "peer" else ""
        needed = f"TLS key/cert (--{prefix}cert-file, --{prefix}key-file) must be provided for {kind}"
        is_metrics = kind == "metrics"  # etcd has other words for it
        raise ConfigError(
            f"client {needed} secure url {url}" if is_metrics else f"{needed} url {url} with HTTPS scheme"
        )


def warnings(config: Config) -> Iterator[str]:
    yield from _tls_warnings(
        "client", "", config.listen_client_urls, config.cert_file or config.key_file, config.client_cert_auth
    )
    yield from _tls_warnings(
        "peer",
        "peer-",
        config.listen_peer_urls,
        config.peer_cert_file or config.peer_key_file,
        config.peer_client_cert_auth,
    )
    revisions, seconds = config.auto_compaction_retention
    if config.auto_compaction_mode == "revision" and seconds and not revisions:
        yield "--auto-compaction-retention is a time, but --auto-compaction-mode is revision: nothing is compacted"
    if config.force_new_cluster and not config.force_new_cluster_bump_revision:
        yield (
            "--force-new-cluster reuses the revisions of any writes that this member lacks, so resumed watches can"
            f" silently miss events. Add --force-new-cluster-bump-revision={FIXED_STEP}, or restart all watchers"
        )
    if config.force_new_cluster_bump_revision and not config.force_new_cluster:
        yield "--force-new-cluster-bump-revision is ignored without --force-new-cluster"
    if config.unsafe_no_fsync:
        yield "--unsafe-no-fsync: ACKNOWLEDGED WRITES ARE LOST if this machine crashes or loses power; for tests only"


def _tls_warnings(kind: str, prefix: str, urls: Sequence[Url], files: str | None, cert_auth: bool) -> Iterator[str]:
    """In etcd's words (`embed/etcd.go`)."""
    for url in urls:
        start = f"The scheme of {kind} url {url} is HTTP while"
        if files and not url.is_tls:
            yield f"{start} {kind} key/cert files are presented. Ignored key/cert files."
        if cert_auth and not url.is_tls:
            yield f"{start} --{prefix}client-cert-auth is enabled. Ignored client cert auth for this url."
