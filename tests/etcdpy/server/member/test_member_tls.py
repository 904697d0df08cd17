from __future__ import annotations

import contextlib
import datetime
import ssl
from pathlib import Path

import pytest

from cluster.tls.contexts import Tls
from etcdpy.base.golang.url import Url
from etcdpy.base.pki.certificates import Period, hosts_of, self_signed
from etcdpy.base.pki.files import PairFiles, read_certificate, write_pair
from etcdpy.server.config.config import Config, parse
from etcdpy.server.member.member_tls import AUTO_TLS_DAYS_LEFT, make_tls, warnings
from tests.support.certificates import SERVER, Authority, key_usage
from tests.support.handshake import handshake


def test_a_certificate_is_generated_if_only_the_ports_for_metrics_use_https(tmp_path: Path) -> None:
    tls = make_tls(parse(["--listen-metrics-urls", "https://127.0.0.1:2381", "--auto-tls"], {}), str(tmp_path))
    assert tls.metrics is not None
    assert "127.0.0.1" in hosts_of(read_certificate(tmp_path / "fixtures" / "client" / "cert.pem"))


def test_the_ports_for_metrics_share_the_generated_certificate_of_the_client_port(tmp_path: Path) -> None:
    clients, metrics = ((Url("https", host, 2379),) for host in ("127.0.0.1", "127.0.0.2"))
    tls = make_tls(Config(listen_client_urls=clients, listen_metrics_urls=metrics, auto_tls=True), str(tmp_path))
    assert tls.metrics is not None
    assert hosts_of(read_certificate(Path(tls.metrics.config.cert_file))) == ("127.0.0.1", "127.0.0.2")


@pytest.mark.parametrize("port", ["client", "peer"])
def test_a_generated_certificate_is_replaced_when_it_lacks_a_new_host(tmp_path: Path, port: str) -> None:
    def certificate_for(*hosts: str) -> bytes:
        urls = ",".join(f"https://{host}:{2400 + number}" for number, host in enumerate(hosts))
        flags = [f"--listen-{port}-urls", urls, "--auto-tls", "--peer-auto-tls"]
        make_tls(parse([*flags, "--advertise-client-urls", "https://127.0.0.1:2400"], {}), str(tmp_path))
        file = tmp_path / "fixtures" / port / "cert.pem"
        assert set(hosts_of(read_certificate(file))) >= set(hosts)
        return file.read_bytes()

    first = certificate_for("127.0.0.1")
    both = certificate_for("127.0.0.1", "127.0.0.2")
    assert both != first
    assert certificate_for("127.0.0.2") == both, "clients may have pinned it"


def test_a_generated_certificate_is_valid_for_the_advertised_hosts_and_for_localhost(tmp_path: Path) -> None:
    clients = ["--listen-client-urls=https://0.0.0.0:2379", "--advertise-client-urls=https://client:2379"]
    peers = ["--listen-peer-urls=https://[::]:2380", "--initial-advertise-peer-urls=https://peer:2380"]
    make_tls(parse([*clients, *peers, "--auto-tls", "--peer-auto-tls"], {}), str(tmp_path))
    for port in ("client", "peer"):
        certificate = read_certificate(tmp_path / "fixtures" / port / "cert.pem")
        assert set(hosts_of(certificate)) == {"localhost", "127.0.0.1", "::1", port}
        assert (certificate.not_valid_after_utc - certificate.not_valid_before_utc).days == 3650


def test_members_with_generated_certificates_do_not_verify_each_other(tmp_path: Path) -> None:
    peers = make_tls(Config(peer_auto_tls=True, listen_peer_urls=(Url("https", "::1", 2380),)), str(tmp_path)).peers
    assert peers is not None
    assert (peers.config.verify_clients, peers.config.verify_servers) == (False, False)


@pytest.mark.parametrize("versions", [("TLS1.3", ""), ("TLS1.2", "TLS1.2")])
def test_each_port_gets_the_restrictions_of_its_flags(tmp_path: Path, versions: tuple[str, str]) -> None:
    authority = Authority(tmp_path)
    certificate, key = authority.issue("member").files
    suites = ("TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",)
    config = Config(
        cert_file=certificate,
        key_file=key,
        trusted_ca_file=str(authority.path),
        client_cert_allowed_hostname="client.example",
        peer_cert_file=certificate,
        peer_key_file=key,
        peer_trusted_ca_file=str(authority.path),
        peer_cert_allowed_cn="member",
        peer_cert_allowed_hostname="peer.example",
        tls_min_version=versions[0],
        tls_max_version=versions[1],
        cipher_suites=suites,
    )
    clients, peers, metrics = (tls.config for tls in make_tls(config, str(tmp_path)) if tls is not None)
    assert (clients.verify_clients, clients.allowed_cn, clients.allowed_hostname) == (True, None, "client.example")
    assert (peers.verify_clients, peers.allowed_cn, peers.allowed_hostname) == (True, "member", "peer.example")
    assert (metrics.verify_clients, metrics.allowed_hostname) == (False, None)
    for port in (clients, peers, metrics):
        assert (port.min_version, port.max_version, port.cipher_suites) == (*versions, suites)


def test_the_ports_for_clients_and_metrics_do_not_read_the_authorities_of_the_system(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """These ports verify no servers, and each reading delays the start, or a handshake after a renewal."""
    monkeypatch.setattr(ssl.SSLContext, "load_default_certs", lambda *_: pytest.fail("they were read"))
    certificate, key = Authority(tmp_path).issue("member").files
    assert make_tls(Config(cert_file=certificate, key_file=key), str(tmp_path)).clients is not None


def test_each_port_has_its_own_files_and_members_verify_each_other(tmp_path: Path) -> None:
    for_clients, for_peers = Authority(tmp_path, "clients"), Authority(tmp_path, "peers")
    server, peer = for_clients.issue("server").files, for_peers.issue("peer").files
    config = Config(
        cert_file=server[0],
        key_file=server[1],
        client_crl_file=str(for_clients.revoke()),
        peer_cert_file=peer[0],
        peer_key_file=peer[1],
        peer_crl_file=str(for_peers.revoke()),
        peer_trusted_ca_file=str(for_peers.path),
    )
    tls = make_tls(config, str(tmp_path))
    clients, peers, _ = (port.config for port in tls if port is not None)
    assert (clients.crl_file, peers.crl_file) == (config.client_crl_file, config.peer_crl_file)
    assert (peers.verify_clients, peers.verify_servers) == (True, True)
    assert clients.trusted_ca_file is None
    assert tls.expiries().keys() == {server[0], peer[0], str(for_peers.path)}


@pytest.mark.parametrize(("days", "is_kept"), [(AUTO_TLS_DAYS_LEFT - 1, False), (AUTO_TLS_DAYS_LEFT + 1, True)])
def test_a_generated_certificate_is_replaced_before_it_expires(tmp_path: Path, days: int, is_kept: bool) -> None:
    files = PairFiles(tmp_path / "fixtures/client/cert.pem", tmp_path / "fixtures/client/key.pem")
    old = self_signed("etcdpy", ["127.0.0.1"], Period.from_now(datetime.datetime.now(datetime.UTC), days))
    write_pair(files, old)
    make_tls(parse(["--listen-metrics-urls", "https://127.0.0.1:2381", "--auto-tls"], {}), str(tmp_path))
    assert (read_certificate(files.certificate) == old.certificate) == is_kept


def test_a_port_without_https_gets_no_generated_certificate(tmp_path: Path) -> None:
    assert make_tls(Config(auto_tls=True, peer_auto_tls=True), str(tmp_path)) == (None, None, None)


def test_given_certificates_are_used_instead_of_generated_ones(tmp_path: Path) -> None:
    authority, urls = Authority(tmp_path), (Url("https", "127.0.0.1", 2380),)
    certificate, key = authority.issue("member").files
    config = Config(
        cert_file=certificate,
        key_file=key,
        auto_tls=True,
        listen_client_urls=urls,
        peer_cert_file=certificate,
        peer_key_file=key,
        peer_trusted_ca_file=str(authority.path),
        peer_auto_tls=True,
        listen_peer_urls=urls,
    )
    make_tls(config, str(tmp_path))
    assert not (tmp_path / "fixtures").exists()


def test_only_the_owner_can_read_the_directories_of_generated_keys(tmp_path: Path) -> None:
    make_tls(Config(auto_tls=True, listen_client_urls=(Url("https", "127.0.0.1", 2379),)), str(tmp_path))
    assert [(tmp_path / path).stat().st_mode & 0o777 for path in ("fixtures", "fixtures/client")] == [0o700] * 2


def test_a_generated_certificate_without_its_key_is_replaced(tmp_path: Path) -> None:
    config = Config(auto_tls=True, listen_client_urls=(Url("https", "127.0.0.1", 2379),))
    make_tls(config, str(tmp_path))
    (tmp_path / "fixtures/client/key.pem").unlink()
    assert make_tls(config, str(tmp_path)).clients is not None


def test_the_authority_of_clients_does_not_count_for_members(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ssl.SSLContext, "load_default_certs", lambda *_: None)  # they are slow to read
    authority = Authority(tmp_path)
    certificate, key = authority.issue("member").files
    config = Config(peer_cert_file=certificate, peer_key_file=key, trusted_ca_file=str(authority.path))
    assert make_tls(config, str(tmp_path)).expiries().keys() == {certificate}


def test_only_the_client_port_offers_http_2_also_after_new_certificates(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    cert, key = authority.issue("member").files
    tls = make_tls(
        Config(
            cert_file=cert,
            key_file=key,
            peer_cert_file=cert,
            peer_key_file=key,
            peer_trusted_ca_file=str(authority.path),
        ),
        str(tmp_path),
    )

    def chosen(port: Tls, *offered: str) -> str | None:
        client = authority.client(authority.issue("client"))
        client.set_alpn_protocols(offered)
        return handshake(client, port.accepting()).client.selected_alpn_protocol()

    for _ in range(2):
        assert (chosen(tls.clients, "h2"), chosen(tls.clients, "http/1.1", "h2")) == ("h2", "h2")
        assert chosen(tls.clients, "http/1.1") == "http/1.1"
        assert (chosen(tls.peers, "h2"), chosen(tls.metrics, "h2")) == (None, None)
        authority.issue("member")


GCM, CBC = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA"


@pytest.mark.parametrize(("suites", "served"), [((CBC, GCM), ["ECDHE-ECDSA-AES128-GCM-SHA256"]), ((CBC,), [])])
def test_weak_cipher_suites_are_left_out_and_no_others_take_their_place(suites, served, tmp_path):
    authority = Authority(tmp_path)
    cert_file, key_file = authority.issue("server").files
    config = Config(cert_file=cert_file, key_file=key_file, cipher_suites=suites)
    assert warnings(config)[0].endswith(f"left out, because they lack forward secrecy or AEAD: {CBC}")
    listening, client, agreed = make_tls(config, str(tmp_path)).clients.accepting(), authority.client(), []
    assert handshake(client, listening).client.version() == "TLSv1.3"
    client.maximum_version = ssl.TLSVersion.TLSv1_2
    for offered in ("ECDHE-ECDSA-AES128-SHA", "ECDHE-ECDSA-AES128-GCM-SHA256", "ECDHE-ECDSA-AES256-GCM-SHA384"):
        client.set_ciphers(offered)
        with contextlib.suppress(ssl.SSLError):
            agreed.append(handshake(client, listening).client.cipher()[0])
    assert agreed == served


@pytest.mark.parametrize("flag", ["--client-cert-allowed-cn", "--client-cert-allowed-hostname"])
def test_allowed_names_of_clients_apply_or_give_a_warning(flag, tmp_path):
    authority = Authority(tmp_path)
    flags = [
        *(f"--{name}-file={path}" for name, path in zip(("cert", "key"), authority.issue("s").files, strict=True)),
        f"{flag}=a,b",
    ]
    assert "EVERY CLIENT IS ACCEPTED" in warnings(parse(flags, {}))[0]
    tls = make_tls(parse([*flags, f"--trusted-ca-file={authority.path}"], {}), str(tmp_path)).clients
    clients = [authority.client(authority.issue(name, hosts=(name,))) for name in "abc"]
    assert [tls.check_client(handshake(each, tls.accepting()).server) is None for each in clients] == [
        True,
        True,
        False,
    ]


def test_missing_files_of_a_client_port_without_tls_give_a_warning(tmp_path, caplog):
    assert make_tls(Config(cert_file="none", key_file="none"), str(tmp_path)).clients is None
    assert caplog.messages == ["TLS files are invalid, but no client URL uses them"]


@pytest.mark.parametrize(
    ("options", "lacks"),
    [({"usages": SERVER}, "clientAuth"), ({"extensions": (key_usage("key_encipherment"),)}, "digitalSignature")],
)
def test_a_member_says_why_the_others_will_refuse_its_certificate(options, lacks, tmp_path, caplog):
    cert_file, key_file = (authority := Authority(tmp_path)).issue("member", **options).files
    make_tls(
        Config(peer_cert_file=cert_file, peer_key_file=key_file, peer_trusted_ca_file=str(authority.path)),
        str(tmp_path),
    )
    assert [cert_file in message and lacks in message for message in caplog.messages] == [True]
