"""Warnings about certificates that expire, and about insecure TLS settings."""

from __future__ import annotations

import asyncio
import dataclasses
import logging
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives.serialization import Encoding

from etcdpy.base.golang.url import Url
from etcdpy.base.pki.certificates import Kind, Period, issue, make_authority
from etcdpy.base.pki.files import PairFiles, write_pair
from etcdpy.server.config.config import Config, parse
from etcdpy.server.config.flags import ConfigError
from etcdpy.server.member.member_tls import make_tls, warnings
from etcdpy.server.monitoring.expiry import CertificateExpiry
from tests.support.simulated_time import in_simulated_time

DAY = 86_400.0


class Clock:
    now = 1_000_000_000.0

    def __call__(self) -> float:
        return self.now


def test_a_warning_appears_every_day_from_thirty_days_before_expiry(caplog: pytest.LogCaptureFixture) -> None:
    clock = Clock()
    expiries = {"far.pem": clock.now + 300 * DAY, "near.pem": clock.now + 31 * DAY}
    expiry = CertificateExpiry(lambda: expiries, clock)
    for _ in range(4 * 24):  # four days, each hour
        expiry.check()
        clock.now += 3600
    said = [(record.message, vars(record)["fields"]) for record in caplog.records]
    assert [(message, fields["file"], fields["days_left"]) for message, fields in said] == [
        ("certificate expires soon", "near.pem", days) for days in (29, 28, 27)
    ]


def test_each_expired_certificate_is_logged_as_an_error(caplog: pytest.LogCaptureFixture) -> None:
    CertificateExpiry(lambda: {"a.pem": DAY, "b.pem": DAY}, lambda: DAY + 1).check()
    assert [(record.levelno, record.message, vars(record)["fields"]) for record in caplog.records] == [
        (logging.ERROR, "certificate has expired", {"file": file, "expires": "1970-01-02T00:00:00+00:00"})
        for file in ("a.pem", "b.pem")
    ]


def test_warnings_end_once_the_certificate_is_renewed(caplog: pytest.LogCaptureFixture) -> None:
    clock = Clock()
    expiries = {"a.pem": clock.now + DAY}
    expiry = CertificateExpiry(lambda: expiries, clock)
    expiry.check()
    expiries["a.pem"] = clock.now + 300 * DAY
    clock.now += 2 * DAY
    expiry.check()
    assert len(caplog.records) == 1
    for days in (2, 3):
        expiries["a.pem"] = clock.now + days * DAY
        expiry.check()
    assert len(caplog.records) == 3, "another certificate is warned of at once"


PLAIN = Config(listen_client_urls=(Url("http", "127.0.0.1", 2379),), listen_peer_urls=(Url("http", "::1", 2380),))


def test_plain_http_on_loopback_gives_no_warning() -> None:
    assert warnings(PLAIN) == []
    for host in ("localhost", "127.0.0.2"):
        assert warnings(dataclasses.replace(PLAIN, listen_client_urls=(Url("http", host, 2379),))) == []


@pytest.mark.parametrize("host", ["0.0.0.0", "10.0.0.1", "::", "2001:db8::1", ""])
@pytest.mark.parametrize(("kind", "field"), [("client", "listen_client_urls"), ("peer", "listen_peer_urls")])
def test_plain_http_on_other_addresses_gives_a_warning(host: str, kind: str, field: str) -> None:
    open_to_all, closed = Url("http", host, 2381), Url("https", host, 2382)
    urls: dict[str, Any] = {field: (closed, open_to_all)}
    config = dataclasses.replace(PLAIN, **urls)
    assert [warning.split(" and can")[0] for warning in warnings(config)] == [
        f"{kind} url {open_to_all} is NOT ENCRYPTED"
    ]
    assert warnings(config)[0].endswith("--peer-cert-file" if kind == "peer" else "--cert-file")


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({"peer_auto_tls": True}, "does not verify their identity"),
        ({"peer_cert_file": "c", "peer_key_file": "k"}, "--peer-trusted-ca-file is not given"),
        ({"auto_tls": True, "cert_file": "c", "key_file": "k"}, "--auto-tls is ignored"),
        (
            {"peer_auto_tls": True, "peer_cert_file": "c", "peer_key_file": "k", "peer_trusted_ca_file": "a"},
            "--peer-auto-tls is ignored",
        ),
    ],
)
def test_settings_that_are_less_secure_than_they_seem_give_a_warning(settings: dict[str, Any], reason: str) -> None:
    found = warnings(dataclasses.replace(PLAIN, **settings))
    assert len(found) == 1
    assert reason in found[0]


HTTPS = ("--listen-client-urls", "https://127.0.0.1:2379", "--advertise-client-urls", "https://127.0.0.1:2379")


@pytest.mark.parametrize(("prefix", "port"), [("--", "clients"), ("--peer-", "peers")])
def test_an_unusable_certificate_file_is_a_config_error(tmp_path: Path, prefix: str, port: str) -> None:
    config = parse([*HTTPS, "--auto-tls", f"{prefix}cert-file={tmp_path}/none.pem", f"{prefix}key-file=key.pem"], {})
    with pytest.raises(ConfigError, match=rf"TLS for {port}: .*none\.pem.*No such file"):
        make_tls(config, str(tmp_path))


def test_an_unknown_cipher_suite_is_a_config_error(tmp_path: Path) -> None:
    config = parse([*HTTPS, "--auto-tls", "--cipher-suites", "TLS_UNKNOWN"], {})
    with pytest.raises(ConfigError, match="unexpected TLS cipher suite"):
        make_tls(config, str(tmp_path))


@pytest.mark.parametrize("days", [(300, 20, 100), (20, 300, 100), (300, 100, 20)])
def test_the_first_certificate_of_a_file_to_expire_counts(tmp_path: Path, days: tuple[int, ...]) -> None:
    now = datetime.now(UTC)
    authorities = [make_authority(f"ca{each}", Period.from_now(now, each)) for each in days]
    bundle = tmp_path / "bundle.pem"
    bundle.write_bytes(b"".join(each.certificate.public_bytes(Encoding.PEM) for each in authorities))
    files = PairFiles.of(tmp_path / "server.pem")
    write_pair(files, issue(authorities[0], Kind.SERVER, "server", ["127.0.0.1"], Period.from_now(now, 10)))
    given = ("--cert-file", str(files.certificate), "--key-file", str(files.key), "--trusted-ca-file", str(bundle))
    expiries = make_tls(parse([*HTTPS, *given], {}), str(tmp_path)).expiries()
    days_left = {path: round((expiry - now.timestamp()) / DAY) for path, expiry in expiries.items()}
    assert days_left == {str(files.certificate): 10, str(bundle): 20}


def test_members_without_certificates_have_no_tls(tmp_path: Path) -> None:
    tls = make_tls(PLAIN, str(tmp_path))
    assert (tls.clients, tls.peers, tls.expiries()) == (None, None, {})
    assert list(tmp_path.iterdir()) == []


def test_a_running_member_notices_that_a_certificate_will_expire(caplog: pytest.LogCaptureFixture) -> None:
    async def scenario() -> None:
        expiry = CertificateExpiry(lambda: {"a.pem": 30 * DAY + 1}, asyncio.get_running_loop().time)
        watching = asyncio.create_task(expiry.watch())
        await asyncio.sleep(600)
        assert caplog.messages == ["certificate expires soon"]
        watching.cancel()

    in_simulated_time(scenario())
