"""A client trusts only the right members, and shows its own certificate."""

from __future__ import annotations

import ssl
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from etcdpy.client import Client, Unavailable
from etcdpy.client.blocking.connections import Connection
from etcdpy.client.endpoints import Endpoint
from etcdpy.client.http import ConnectionFailed
from tests.etcdpy.client.listener import WHOLE, Listener
from tests.support.certificates import Authority


def member(authority: Authority, host: str = "127.0.0.1", *, needs_certificate: bool = False) -> Listener:
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=authority.path)
    context.load_cert_chain(*authority.issue("member", (host,)).files)
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    context.verify_mode = ssl.CERT_REQUIRED if needs_certificate else ssl.CERT_NONE
    return Listener(WHOLE, tls=context)


def test_a_client_shows_its_certificate(make_client: Callable[..., Client], tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    cert, key = authority.issue("client").files
    with member(authority, needs_certificate=True) as strict:
        make_client(strict.url, ca=authority.path, cert=cert, key=key, timeout=60).auth.enable()
        with pytest.raises(Unavailable):
            make_client(strict.url, ca=authority.path, timeout=60).auth.enable()


def test_a_failed_write_counts_as_sent_because_tls_does_not_tell_how_much_has_left(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    with member(authority) as server:
        connection = Connection(Endpoint(server.url), authority.client(), 60)
        connection.close()
        with pytest.raises(ConnectionFailed) as caught:
            connection.send(b"PUT", 60)
    assert caught.value.sent


def test_a_member_with_the_certificate_of_another_host_gets_no_request(
    make_client: Callable[..., Client], tmp_path: Path
) -> None:
    authority = Authority(tmp_path)
    with member(authority, "127.0.0.2") as wrong, pytest.raises(Unavailable, match="mismatch"):
        make_client(wrong.url, ca=authority.path, timeout=60).auth.enable()
    assert wrong.used == []


def test_the_authorities_of_the_system_count_only_without_an_own_one(
    make_client: Callable[..., Client], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    system, own = Authority(tmp_path, "system"), Authority(tmp_path, "own")
    monkeypatch.setenv("SSL_CERT_FILE", str(system.path))
    with member(system) as public:
        make_client(public.url, timeout=60).auth.enable()
        with pytest.raises(Unavailable, match="certificate verify failed"):
            make_client(public.url, ca=own.path, timeout=60).auth.enable()


@pytest.mark.parametrize(("name", "reason"), [("ca", "ca .*/bad"), ("cert", "cert .*/bad"), ("key", "certificate")])
def test_an_unusable_tls_file_is_named(tmp_path: Path, name: str, reason: str) -> None:
    (tmp_path / "bad").write_text("no certificate")
    options: dict[str, Any] = {name: tmp_path / "bad"}
    with pytest.raises(ValueError, match=reason):
        Client("https://a:2379", **options)
