"""Turns a member's flags into the TLS settings of its ports, and makes the certificates for `--auto-tls`.

Two differences make this safer than etcd. With `--peer-cert-file`, members always verify each other's certificates,
even without `--peer-client-cert-auth`. Without `--peer-trusted-ca-file`, they use the system's certificate authorities.
"""

from __future__ import annotations

import datetime
import logging
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID

from cluster.tls.certificate import extension, has_hosts
from cluster.tls.ciphers import exclude_tls_1_2, is_known, is_weak
from cluster.tls.contexts import Tls, TlsConfig, TlsError
from cluster.tls.loader import Loader
from etcdpy.base.golang import openssl, pem
from etcdpy.base.golang.url import Url
from etcdpy.base.moved import logger_name
from etcdpy.base.names.spelling import parse_ip
from etcdpy.base.pki.certificates import Period, PkiError, hosts_of, self_signed
from etcdpy.base.pki.files import DIRECTORY_MODE, PairFiles, read_pair, write_pair
from etcdpy.server.config.config import Config
from etcdpy.server.config.flags import ConfigError

log = logging.getLogger(logger_name(__name__))

AUTO_TLS_DAYS = 3650
AUTO_TLS_DAYS_LEFT = 30
"""At the start, a generated certificate is replaced if it expires within this time."""

CLIENT_PROTOCOLS = ("h2", "http/1.1")
"""For ALPN. As in etcd, a client that offers both gets HTTP/2."""

LIKE_GO = Loader(openssl.trust, openssl.show, pem.cleaned, openssl.describe)
"""Members read files and trust certificates as etcd and the Python client do."""

ALL_ADDRESSES = ("", "0.0.0.0", "::")
LOCALHOST = ("localhost", "127.0.0.1", "::1")


class MemberTls(NamedTuple):
    """The TLS settings of the ports. None means that a port has no certificate, and serves plain HTTP only. `metrics`
    has the certificate of the client port, but needs none from clients."""

    clients: Tls | None
    peers: Tls | None
    metrics: Tls | None

    def expiries(self) -> Mapping[str, float]:
        """When the first certificate of each file expires, in seconds since the Unix epoch."""
        used = [tls.expiries for tls in self if tls is not None]
        return {path: expiry for expiries in used for path, expiry in expiries.items()}


def make_tls(config: Config, data_dir: str) -> MemberTls:
    """Raises ConfigError if a file can't be used. As in etcd, the clients' files only matter if a URL uses them."""
    clients, peers = _client_config(config, data_dir), _peer_config(config, data_dir)
    metrics = clients and _base(config, (clients.cert_file, clients.key_file))._replace(verify_servers=False)
    peer_tls = peers and _checked(peers, "peers")
    for warning in _calling_warnings(peer_tls) if peer_tls and peer_tls.config.verify_clients else ():
        log.warning(warning)
    try:
        return MemberTls(clients and _checked(clients, "clients"), peer_tls, metrics and _checked(metrics, "metrics"))
    except ConfigError as error:
        if any(url.is_tls for url in (*config.listen_client_urls, *config.listen_metrics_urls)):
            raise
        log.warning("TLS files are invalid, but no client URL uses them", extra={"fields": {"reason": str(error)}})
        return MemberTls(None, peer_tls, None)


def warnings(config: Config) -> list[str]:
    """Warnings about insecure settings, for the log."""
    found = [
        f"{kind} url {url} is NOT ENCRYPTED and can be reached from other machines:"
        f" every program that reaches it can {ability}; use https:// and --{prefix}cert-file"
        for kind, prefix, urls, ability in (
            ("client", "", config.listen_client_urls, "read and write everything"),
            ("peer", "peer-", config.listen_peer_urls, "act as a member of the cluster"),
        )
        for url in urls
        if not url.is_tls and not url.is_unix and not is_loopback(url.host)
    ]
    if config.peer_auto_tls and not config.peer_cert_file:
        found.append("--peer-auto-tls encrypts the traffic between members, but does not verify their identity")
    elif config.peer_cert_file and not config.peer_trusted_ca_file:
        found.append("--peer-trusted-ca-file is not given: members are verified with the system's CA certificates")
    for prefix, auto, file in (
        ("", config.auto_tls, config.cert_file),
        ("peer-", config.peer_auto_tls, config.peer_cert_file),
    ):
        if auto and file:
            found.append(f"--{prefix}auto-tls is ignored, because --{prefix}cert-file is given")
    return [*found, *_client_warnings(config), *_cipher_warnings(config)]


def _client_warnings(config: Config) -> Iterator[str]:
    if not (config.client_cert_auth or config.trusted_ca_file):
        if config.client_cert_allowed_cn or config.client_cert_allowed_hostname or config.client_crl_file:
            yield (
                "EVERY CLIENT IS ACCEPTED, as in etcd: --client-cert-allowed-cn, --client-cert-allowed-hostname and"
                " --client-crl-file need --trusted-ca-file"
            )
        return
    if not config.trusted_ca_file and any(url.is_tls for url in config.listen_client_urls):
        yield "--trusted-ca-file is not given: --client-cert-auth accepts certificates of all the system's authorities"
    if any(url.is_tls for url in config.listen_metrics_urls):
        yield "--listen-metrics-urls: unlike in etcd, /metrics and the health checks need no client certificate there"


def _cipher_warnings(config: Config) -> Iterator[str]:
    if unknown := [name for name in config.cipher_suites if not is_known(name)]:  # with TLS, this is an error
        yield f"--cipher-suites has unknown names: {','.join(unknown)}"
    if weak := list(filter(is_weak, config.cipher_suites)):
        yield f"--cipher-suites: left out, because they lack forward secrecy or AEAD: {','.join(weak)}"
    if exclude_tls_1_2(config.cipher_suites):
        yield "--cipher-suites has no secure suite for TLS 1.2, so only TLS 1.3 is served"


def _calling_warnings(tls: Tls) -> Iterator[str]:
    """Other members can only log that a certificate is unsuitable. Its owner can say why."""
    config, certificate = tls.config, tls.calling
    if certificate is None:
        return
    start = f"other members will refuse {config.client_cert_file or config.cert_file}: it lacks"
    usage, purposes = extension(certificate, x509.KeyUsage), extension(certificate, x509.ExtendedKeyUsage)
    if usage is not None and not (usage.digital_signature or usage.key_agreement):
        yield f"{start} the key usage digitalSignature"
    if purposes is not None and ExtendedKeyUsageOID.CLIENT_AUTH not in purposes:
        yield f"{start} the extended key usage clientAuth; see --peer-client-cert-file"
    is_unbound = not config.verify_caller_hosts or (config.client_cert_file and not has_hosts(certificate))
    if is_unbound and not (config.allowed_cn or config.allowed_hostname):
        yield (
            "members may call with certificates that don't name their host, so a user's certificate of the peers'"
            " authority can act as a member; see --peer-cert-allowed-cn"
        )


def is_loopback(host: str) -> bool:
    address = parse_ip(host)
    return address.is_loopback if address else host.lower() == "localhost"


def _checked(config: TlsConfig, port: str) -> Tls:
    try:
        tls = Tls(config)
    except TlsError as error:
        raise ConfigError(f"TLS for {port}: {error}") from None
    tls.refusals.endpoint = "peer" if port == "peers" else "client"
    return tls


def _base(config: Config, files: tuple[str, str]) -> TlsConfig:
    """The settings that all ports share."""
    only_1_3 = exclude_tls_1_2(config.cipher_suites)
    if only_1_3 and config.tls_max_version == "TLS1.2":
        raise ConfigError(f"--cipher-suites has no secure suite for TLS 1.2: {','.join(config.cipher_suites)}")
    return TlsConfig(
        *files,
        min_version="TLS1.3" if only_1_3 else config.tls_min_version,
        max_version=config.tls_max_version,
        cipher_suites=tuple(name for name in config.cipher_suites if not is_weak(name)),
        loader=LIKE_GO,
    )


def _client_config(config: Config, data_dir: str) -> TlsConfig | None:
    files = _files(config.cert_file, config.key_file)
    if files is None and config.auto_tls:
        listened = (*config.listen_client_urls, *config.listen_metrics_urls)
        files = _generated(data_dir, "client", listened, config.advertise_client_urls)
    if files is None:
        return None
    return _base(config, files)._replace(
        trusted_ca_file=config.trusted_ca_file,
        crl_file=config.client_crl_file,
        verify_clients=bool(config.client_cert_auth or config.trusted_ca_file),
        verify_servers=False,  # this port opens no connections, and reading the system's authorities is slow
        allowed_cn=config.client_cert_allowed_cn,
        allowed_hostname=config.client_cert_allowed_hostname,
        alpn=CLIENT_PROTOCOLS,
    )


def _peer_config(config: Config, data_dir: str) -> TlsConfig | None:
    files = _files(config.peer_cert_file, config.peer_key_file)
    is_checked = files is not None
    if files is None and config.peer_auto_tls:
        files = _generated(data_dir, "peer", config.listen_peer_urls, config.initial_advertise_peer_urls)
    if files is None:
        return None
    return _base(config, files)._replace(
        trusted_ca_file=config.peer_trusted_ca_file,
        crl_file=config.peer_crl_file,
        verify_clients=is_checked,
        verify_servers=is_checked,
        allowed_cn=config.peer_cert_allowed_cn,
        allowed_hostname=config.peer_cert_allowed_hostname,
        client_cert_file=config.peer_client_cert_file,
        client_key_file=config.peer_client_key_file,
        verify_caller_hosts=not config.peer_skip_client_san_verification,
    )


def _files(cert_file: str | None, key_file: str | None) -> tuple[str, str] | None:
    return (cert_file, key_file) if cert_file and key_file else None


def _generated(data_dir: str, port: str, listened: Sequence[Url], advertised: Sequence[Url]) -> tuple[str, str] | None:
    """The files of a self-signed certificate for the hosts of these URLs. None if the port doesn't use TLS."""
    if not any(url.is_tls for url in listened):
        return None
    hosts: list[str] = []
    for url in (*listened, *advertised):
        if url.is_tls:  # a port that listens on all addresses can be reached as localhost
            hosts += LOCALHOST if url.is_unix or url.host in ALL_ADDRESSES else (url.host,)
    directory = Path(data_dir, "fixtures", port)
    files = PairFiles(directory / "cert.pem", directory / "key.pem")
    if not _is_usable(files, hosts):
        directory.parent.mkdir(mode=DIRECTORY_MODE, exist_ok=True)
        now = datetime.datetime.now(datetime.UTC)
        write_pair(files, self_signed("etcdpy", hosts, Period.from_now(now, AUTO_TLS_DAYS)), replace=True)
    return str(files.certificate), str(files.key)


def _is_usable(files: PairFiles, hosts: Sequence[str]) -> bool:
    try:
        certificate = read_pair(files).certificate
    except PkiError:
        return False
    left = certificate.not_valid_after_utc - datetime.datetime.now(datetime.UTC)
    return left > datetime.timedelta(days=AUTO_TLS_DAYS_LEFT) and set(hosts) <= set(hosts_of(certificate))
