"""TLS on a real listener: which clients are accepted, and what happens when files change."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import ssl
import subprocess
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import cast
from unittest.mock import Mock

import pytest
from cryptography.hazmat.primitives.serialization import Encoding

from cluster.tls.contexts import Tls, TlsConfig, TlsError, load
from cluster.tls.listener import ListenerContext
from tests.cluster.transport.transport_harness import LOOPS, run_on, turns
from tests.support.certificates import SERVER, Authority, Issued
from tests.support.handshake import handshake

END = b"-----END CERTIFICATE-----\n"

on_both_loops = pytest.mark.parametrize("loop", LOOPS)
"""For each way in which a loop takes part: it accepts, refuses or ends a handshake, or hands a connection over."""


@pytest.fixture
def loop() -> str:
    """The loop of a member. OpenSSL's decisions are the same on all loops."""
    return "uvloop"


class Echo(asyncio.Protocol):
    """Sends back all data. `made` counts the accepted connections."""

    made = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        type(self).made += 1
        self.transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        self.transport.write(data)


class Listener:
    """`async with Listener(tls) as listener`: an echo server on a loopback port."""

    def __init__(self, tls: Tls, handshake_seconds: float = 20.0) -> None:
        self.port = 0
        self._tls = tls
        self._seconds = handshake_seconds

        class CountedEcho(Echo):
            made = 0

        self.protocol = CountedEcho

    async def __aenter__(self) -> Listener:
        self._server = await asyncio.get_running_loop().create_server(
            self._tls.guard(self.protocol),
            "127.0.0.1",
            ssl=ListenerContext(self._tls),
            ssl_handshake_timeout=self._seconds,
            ssl_shutdown_timeout=1,
        )
        self.port = self._server.sockets[0].getsockname()[1]
        return self

    async def __aexit__(self, *_: object) -> None:
        self._server.close()
        await turns()

    @property
    def connections(self) -> int:
        return self.protocol.made

    async def admits(self, context: ssl.SSLContext) -> bool:
        """Whether a new connection gets an answer."""
        before = self.connections
        try:
            stream = await self.open(context)
        except (ssl.SSLError, ConnectionError):
            answered = False
        else:
            answered = await stream.is_answered()
        assert answered == (self.connections > before), "the protocol heard of a connection that was refused"
        return answered

    async def open(self, context: ssl.SSLContext) -> Stream:
        return Stream(*await asyncio.open_connection("127.0.0.1", self.port, ssl=context))


class Stream:
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer

    async def ask(self) -> bool:
        self.writer.write(b"hello")
        return await asyncio.wait_for(self.reader.readexactly(5), 10) == b"hello"

    async def is_answered(self) -> bool:
        """Closes the connection."""
        try:
            return await self.ask()
        except (ssl.SSLError, ConnectionError, asyncio.IncompleteReadError):
            return False
        finally:
            self.writer.transport.abort()

    @property
    def server_serial(self) -> int:
        return int(self.writer.get_extra_info("peercert")["serialNumber"], 16)


def client(authority: Authority, shown: Issued | None = None) -> ssl.SSLContext:
    context = ssl.create_default_context(cafile=str(authority.path))
    if shown is not None:
        context.load_cert_chain(*shown.files)
    return context


Test = Callable[[Listener], Awaitable[None]]


def run(loop: str, tls: Tls, test: Test) -> None:
    async def listening() -> None:
        async with Listener(tls) as listener:
            await test(listener)

    run_on(loop, listening)


# Client certificates


CLIENTS: dict[str, Callable[[Authority, Authority], Issued | None]] = {
    "no certificate": lambda ours, theirs: None,
    "another authority's": lambda ours, theirs: theirs.issue("user"),
    "an authority's of the same name": lambda ours, theirs: Authority(theirs.folder, ours.name + "2").issue("user"),
    "expired": lambda ours, theirs: ours.expired("user"),
    "not yet valid": lambda ours, theirs: ours.not_yet_valid("user"),
    "for servers only": lambda ours, theirs: ours.issue("user", usages=SERVER),
}


@pytest.mark.parametrize("shown", CLIENTS)
def test_clients_need_a_valid_certificate(loop: str, shown: str, tmp_path: Path) -> None:
    ours, theirs = Authority(tmp_path, "ca"), Authority(tmp_path, "other")
    certificate = CLIENTS[shown](ours, theirs)

    async def test(listener: Listener) -> None:
        assert not await listener.admits(client(ours, certificate))
        assert await listener.admits(client(ours, ours.issue("good")))

    run(loop, Tls(ours.tls_config(ours.issue("server"))), test)


@on_both_loops
def test_certificates_without_key_identifiers_work_with_every_python(loop: str, tmp_path: Path) -> None:
    """Since Python 3.13, `ssl.create_default_context` rejects them. An upgrade of Python must not stop a cluster."""
    ours, theirs = (Authority(tmp_path, name, profile=False) for name in ("ca", "other"))
    user, untrusted = Tls(ours.tls_config(ours.issue("user"))), Tls(ours.tls_config(theirs.issue("untrusted")))

    async def test(listener: Listener) -> None:
        assert await listener.admits(user.dialling())
        assert not await listener.admits(untrusted.dialling())

    run(loop, Tls(ours.tls_config(ours.issue("server"))), test)


@pytest.mark.parametrize("encoding", [Encoding.PEM, Encoding.DER])
def test_a_revoked_certificate_is_rejected(loop: str, encoding: Encoding, tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    good, bad, worse = (authority.issue(name) for name in ("good", "bad", "worse"))
    crl = authority.revoke(bad, worse, encoding=encoding)

    async def test(listener: Listener) -> None:
        assert not await listener.admits(client(authority, bad))
        assert not await listener.admits(client(authority, worse))
        assert await listener.admits(client(authority, good))

    run(loop, Tls(authority.tls_config(authority.issue("server"), crl_file=str(crl))), test)


def show_alone(user: Issued) -> None:
    """Removes the intermediate authority from the certificates that the client sends."""
    user.cert_file.write_bytes(user.cert_file.read_bytes().partition(END)[0] + END)


@pytest.mark.parametrize("kept_by", ["the client", "us"])
@on_both_loops
def test_certificates_of_a_revoked_authority_are_rejected(loop: str, kept_by: str, tmp_path: Path) -> None:
    """The client sends the intermediate authority, or the file of trusted authorities contains it."""
    root = Authority(tmp_path)
    good, bad = Authority(tmp_path, "good", parent=root), Authority(tmp_path, "bad", parent=root)
    users = [good.issue("user"), bad.issue("other")]
    trusted = tmp_path / "trusted.pem"
    trusted.write_bytes(root.pem + (good.pem + bad.pem if kept_by == "us" else b""))
    if kept_by == "us":
        for user in users:
            show_alone(user)
    settings = {"crl_file": str(root.revoke()), "trusted_ca_file": str(trusted)}

    async def test(listener: Listener) -> None:
        assert [await listener.admits(client(root, user)) for user in users] == [True, True]
        root.revoke(bad)
        assert [await listener.admits(client(root, user)) for user in users] == [True, False]

    run(loop, Tls(root.tls_config(root.issue("server"), **settings)), test)


def test_a_revocation_list_applies_only_to_authorities_of_its_issuer(loop: str, tmp_path: Path) -> None:
    """Serial numbers are only unique for each authority."""
    root = Authority(tmp_path)
    between = Authority(tmp_path, "between", parent=root)
    user = between.issue("user")
    same_number = user._replace(serial_number=between.serial_number)
    crl = between.revoke(same_number)

    async def test(listener: Listener) -> None:
        assert await listener.admits(client(root, user))

    run(loop, Tls(root.tls_config(root.issue("server"), crl_file=str(crl))), test)


@on_both_loops
def test_a_server_with_a_revoked_authority_is_rejected(loop: str, tmp_path: Path) -> None:
    root = Authority(tmp_path)
    between = Authority(tmp_path, "between", parent=root)
    dialler = Tls(root.tls_config(root.issue("one"), crl_file=str(root.revoke())))

    async def test(listener: Listener) -> None:
        stream = await listener.open(dialler.dialling())
        shown = stream.writer.get_extra_info("ssl_object")
        assert dialler.check_server(shown) is None
        root.revoke(between)
        dialler.refresh()
        assert dialler.check_server(shown) == "certificate revoked"
        stream.writer.transport.abort()

    run(loop, Tls(root.tls_config(between.issue("two"))), test)


@pytest.mark.parametrize(
    ("setting", "value"), [("allowed_cn", "alice"), ("allowed_hostname", "alice.example"), ("allowed_hostname", "::1")]
)
def test_only_certificates_with_the_allowed_name_are_accepted(
    loop: str, setting: str, value: str, tmp_path: Path
) -> None:
    authority = Authority(tmp_path)
    alice = authority.issue("alice", hosts=("alice.example", "::1"))
    bob = authority.issue("bob", hosts=("bob.example", "alice.example.org", "127.0.0.1"))

    async def test(listener: Listener) -> None:
        assert await listener.admits(client(authority, alice))
        assert not await listener.admits(client(authority, bob))

    run(loop, Tls(authority.tls_config(authority.issue("server"), **{setting: value})), test)


@on_both_loops
def test_without_client_verification_all_clients_are_accepted(loop: str, tmp_path: Path) -> None:
    authority = Authority(tmp_path)

    async def test(listener: Listener) -> None:
        assert await listener.admits(client(authority))
        assert await listener.admits(client(authority, Authority(tmp_path, "other").issue("whoever")))

    run(loop, Tls(authority.tls_config(authority.issue("server"), verify_clients=False)), test)


# TLS versions and cipher suites


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1, ssl.TLSVersion.TLSv1_1])
@pytest.mark.filterwarnings("ignore:ssl.TLSVersion")
def test_the_server_rejects_old_tls_versions(loop: str, version: ssl.TLSVersion, tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    context = client(authority)
    context.set_ciphers("ALL:@SECLEVEL=0")  # otherwise, OpenSSL's client would refuse to try it
    context.minimum_version = context.maximum_version = version

    tls = Tls(authority.tls_config(authority.issue("server"), verify_clients=False))

    async def test(listener: Listener) -> None:
        assert not await listener.admits(context)
        tls.accepting().minimum_version = version
        tls.accepting().set_ciphers("ALL:@SECLEVEL=0")
        assert await listener.admits(context), "it was refused for another reason"

    run(loop, tls, test)


@pytest.mark.parametrize(
    ("settings", "version", "admitted"),
    [
        ({"min_version": "TLS1.3"}, ssl.TLSVersion.TLSv1_2, False),
        ({"min_version": "TLS1.3"}, ssl.TLSVersion.TLSv1_3, True),
        ({"max_version": "TLS1.2"}, ssl.TLSVersion.TLSv1_3, False),
        ({"max_version": "TLS1.2"}, ssl.TLSVersion.TLSv1_2, True),
    ],
)
def test_the_range_of_tls_versions_can_be_limited(
    loop: str, settings: dict[str, object], version: ssl.TLSVersion, admitted: bool, tmp_path: Path
) -> None:
    authority = Authority(tmp_path)
    context = client(authority)
    context.minimum_version = context.maximum_version = version

    async def test(listener: Listener) -> None:
        assert await listener.admits(context) == admitted

    run(loop, Tls(authority.tls_config(authority.issue("server"), verify_clients=False, **settings)), test)


@pytest.mark.parametrize(
    ("offered", "suites", "admitted"),
    [
        ("AES128-GCM-SHA256", (), False),  # no forward secrecy
        ("ECDHE-ECDSA-AES128-SHA256", (), False),  # CBC
        ("ECDHE-ECDSA-AES256-GCM-SHA384", (), True),
        ("ECDHE-ECDSA-AES256-GCM-SHA384", ("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",), False),
        ("ECDHE-ECDSA-AES128-GCM-SHA256", ("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",), True),
    ],
)
def test_cipher_suites_of_tls_1_2(
    loop: str, offered: str, suites: tuple[str, ...], admitted: bool, tmp_path: Path
) -> None:
    authority = Authority(tmp_path)
    context = client(authority)
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    context.set_ciphers(offered)

    async def test(listener: Listener) -> None:
        assert await listener.admits(context) == admitted

    run(loop, Tls(authority.tls_config(authority.issue("server"), verify_clients=False, cipher_suites=suites)), test)


@on_both_loops
def test_renegotiation_is_rejected(loop: str, tmp_path: Path) -> None:
    authority = Authority(tmp_path)

    async def test(listener: Listener) -> None:
        command = ["openssl", "s_client", "-tls1_2", "-connect", f"127.0.0.1:{listener.port}"]
        process = await asyncio.create_subprocess_exec(
            *command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
        )
        said, _ = await asyncio.wait_for(process.communicate(b"R\n"), 10)
        assert b"RENEGOTIATING" in said
        assert b"no renegotiation" in said

    run(loop, Tls(authority.tls_config(authority.issue("server"), verify_clients=False)), test)


@pytest.mark.parametrize("data", [b"GET / HTTP/1.1\r\nHost: x\r\n\r\n", bytes(range(256)) * 8, b"\x16\x03\x01\xff\xff"])
@on_both_loops
def test_other_data_than_a_handshake_closes_the_connection(loop: str, data: bytes, tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    tls = Tls(authority.tls_config(authority.issue("server"), verify_clients=False))

    async def test() -> None:
        async with Listener(tls, handshake_seconds=0.2) as listener:
            reader, writer = await asyncio.open_connection("127.0.0.1", listener.port)
            writer.write(data)
            said = b""
            with contextlib.suppress(ConnectionError):  # a reset ends the connection, too
                said = await asyncio.wait_for(reader.read(), 20)
            assert said == b"" or said[0] == 0x15, "an alert at most"
            assert listener.connections == 0
            assert any([await listener.admits(client(authority)) for _ in range(2)]), "one may miss the short deadline"
            writer.transport.abort()

    run_on(loop, test)


@on_both_loops
def test_a_slow_handshake_closes_the_connection(loop: str, tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    tls = Tls(authority.tls_config(authority.issue("server"), verify_clients=False))
    hello = b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03" + bytes(500)

    async def trickle(writer: asyncio.StreamWriter) -> None:
        for byte in hello:
            writer.write(bytes([byte]))
            await asyncio.sleep(0.05)

    async def test() -> None:
        async with Listener(tls, handshake_seconds=0.3) as listener:
            reader, writer = await asyncio.open_connection("127.0.0.1", listener.port)
            trickling = asyncio.create_task(trickle(writer))
            with contextlib.suppress(ConnectionError):
                await asyncio.wait_for(reader.read(), 20)
            trickling.cancel()
            await asyncio.gather(trickling, return_exceptions=True)
            assert listener.connections == 0
            writer.transport.abort()

    run_on(loop, test)


# Changed files


@on_both_loops
def test_new_connections_use_a_new_certificate(loop: str, tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    first = authority.issue("server")

    async def test(listener: Listener) -> None:
        old = await listener.open(client(authority))
        second = authority.issue("server")
        new = await listener.open(client(authority))
        assert (old.server_serial, new.server_serial) == (first.serial_number, second.serial_number)
        assert await old.ask()
        assert await new.ask()
        for stream in (old, new):
            stream.writer.transport.abort()

    run(loop, Tls(authority.tls_config(first, verify_clients=False)), test)


def test_outgoing_connections_use_a_new_certificate(loop: str, tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    dialler = Tls(authority.tls_config(authority.issue("one")))
    dialler.dialling()
    authority.expired("one")

    async def test(listener: Listener) -> None:
        assert not await listener.admits(dialler.dialling())
        authority.issue("one")
        assert await listener.admits(dialler.dialling())

    run(loop, Tls(authority.tls_config(authority.issue("server"))), test)


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_authorities_can_be_changed_without_a_restart(loop: str, version: ssl.TLSVersion, tmp_path: Path) -> None:
    old, new = Authority(tmp_path, "old"), Authority(tmp_path, "new")
    bundle = tmp_path / "bundle.pem"
    bundle.write_bytes(old.pem)
    ours, theirs = (client(old, authority.issue(authority.name + "-user")) for authority in (old, new))
    ours.maximum_version = theirs.maximum_version = version

    async def test(listener: Listener) -> None:
        assert [await listener.admits(each) for each in (ours, theirs)] == [True, False]
        staying = await listener.open(ours)
        bundle.write_bytes(old.pem + new.pem)
        assert [await listener.admits(each) for each in (ours, theirs)] == [True, True]
        replacement = tmp_path / "replacement.pem"
        replacement.write_bytes(new.pem)
        os.replace(replacement, bundle)
        assert [await listener.admits(each) for each in (ours, theirs)] == [False, True]
        assert await staying.ask(), "connections that are up go on"
        staying.writer.transport.abort()

    run(loop, Tls(old.tls_config(old.issue("server"), trusted_ca_file=str(bundle))), test)


@on_both_loops
def test_a_certificate_can_be_revoked_without_a_restart(loop: str, tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    user = authority.issue("user")
    crl = authority.revoke()

    async def test(listener: Listener) -> None:
        assert await listener.admits(client(authority, user))
        authority.revoke(user)
        assert not await listener.admits(client(authority, user))

    run(loop, Tls(authority.tls_config(authority.issue("server"), crl_file=str(crl))), test)


BROKEN: dict[str, Callable[[Path], object]] = {
    "garbage": lambda path: path.write_bytes(b"-----BEGIN GARBAGE-----\n"),
    "empty": lambda path: path.write_bytes(b""),
    "half": lambda path: path.write_bytes(path.read_bytes()[: path.stat().st_size // 2]),
    "gone": lambda path: path.unlink(),
}


@pytest.mark.long
@pytest.mark.parametrize("damage", BROKEN)
@pytest.mark.parametrize("file", ["server.pem", "server-key.pem", "authority-ca.pem", "authority-ca.crl"])
def test_an_invalid_new_file_is_logged_once_and_ignored(
    loop: str, file: str, damage: str, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    authority = Authority(tmp_path)
    user, bad = authority.issue("user"), authority.issue("bad")
    config = authority.tls_config(authority.issue("server"), crl_file=str(authority.revoke(bad)))
    good, refused = client(authority, user), client(authority, bad)

    async def test(listener: Listener) -> None:
        content = (tmp_path / file).read_bytes()
        BROKEN[damage](tmp_path / file)
        assert await listener.admits(good)
        assert not await listener.admits(refused)
        said = [
            record
            for record in caplog.records
            if record.msg == "changed TLS files are invalid, the old ones stay in use"
        ]
        assert len(said) == 1
        assert str(tmp_path / file) in vars(said[0])["fields"]["reason"]
        (tmp_path / file).write_bytes(content)
        assert await listener.admits(good)
        assert not await listener.admits(refused)
        assert sum(record.msg == "TLS files reloaded" for record in caplog.records) == 1

    caplog.set_level("INFO")
    run(loop, Tls(config), test)


def test_a_key_and_its_certificate_can_be_replaced_one_after_the_other(loop: str, tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    first = authority.issue("server")
    files = [path.read_bytes() for path in first[:2]]

    async def serial(listener: Listener) -> int:
        stream = await listener.open(client(authority))
        stream.writer.transport.abort()
        return stream.server_serial

    async def test(listener: Listener) -> None:
        second = authority.issue("server")
        new_certificate = second.cert_file.read_bytes()
        second.cert_file.write_bytes(files[0])
        assert await serial(listener) == first.serial_number
        second.cert_file.write_bytes(new_certificate)
        assert await serial(listener) == second.serial_number

    run(loop, Tls(authority.tls_config(first, verify_clients=False)), test)


# A resumed TLS session skips the checks of the handshake. It must not skip our own checks.


class Resuming:
    """A client with TLS 1.2 on a blocking socket. It resumes its session."""

    def __init__(self, port: int, context: ssl.SSLContext) -> None:
        context.maximum_version = ssl.TLSVersion.TLSv1_2
        self._port, self._context = port, context
        self.session: ssl.SSLSession | None = None
        self.resumed = False

    async def admitted(self) -> bool:
        return await asyncio.to_thread(self._ask)

    def _ask(self) -> bool:
        plain = socket.create_connection(("127.0.0.1", self._port), 10)
        try:
            with self._context.wrap_socket(plain, server_hostname="127.0.0.1", session=self.session) as tls:
                self.resumed, self.session = bool(tls.session_reused), self.session or tls.session
                tls.sendall(b"hello")
                answered = tls.recv(5) == b"hello"
                tls.unwrap()  # OpenSSL remembers a session only if its connection was closed properly
                return answered
        except OSError:
            return False


@pytest.mark.parametrize("verify_clients", [True, False])
def test_an_ended_connection_leaves_no_session_in_openssl(loop: str, verify_clients: bool, tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    tls = Tls(authority.tls_config(authority.issue("server"), verify_clients=verify_clients))
    context = client(authority, authority.issue("user"))
    context.options |= ssl.OP_NO_TICKET  # as the clients in Go

    async def test(listener: Listener) -> None:
        for _ in range(3):
            assert await Resuming(listener.port, context).admitted()

    run(loop, tls, test)
    assert tls.accepting().session_stats()["number"] == 0


@pytest.fixture
def session_cache(monkeypatch: pytest.MonkeyPatch) -> None:
    """As in a Python that can't disable it."""
    monkeypatch.setattr("cluster.tls.contexts.disable_session_cache", bool)


@pytest.mark.usefixtures("session_cache")
@pytest.mark.parametrize(
    "change",
    ["nothing", "revoked", "shown authority revoked", "authority gone", "authority revoked", "certificate renewed"],
)
def test_old_sessions_are_rejected_after_a_change_of_authorities(loop: str, change: str, tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    between, known = (Authority(tmp_path, name, parent=authority) for name in ("between", "known"))
    issuer = {"shown authority revoked": between, "authority revoked": known}.get(change, authority)
    user = issuer.issue("user")
    if issuer is known:
        show_alone(user)
    trusted = tmp_path / "trusted.pem"
    trusted.write_bytes(authority.pem + known.pem)
    files = {"crl_file": str(authority.revoke()), "trusted_ca_file": str(trusted)}
    config = authority.tls_config(authority.issue("server"), **files)

    async def test(listener: Listener) -> None:
        resuming = Resuming(listener.port, client(authority, user))
        assert await resuming.admitted()
        if change == "revoked":
            authority.revoke(user)
        elif change.endswith("authority revoked"):
            authority.revoke(issuer)
        elif change == "authority gone":
            trusted.write_bytes(Authority(tmp_path, "new").pem)
        elif change == "certificate renewed":
            authority.issue("server")
        assert await resuming.admitted() == (change in ("nothing", "certificate renewed"))

    run(loop, Tls(config), test)


@pytest.mark.usefixtures("session_cache")
def test_a_client_of_a_revoked_authority_cannot_resume_its_refused_session(tmp_path: Path) -> None:
    """OpenSSL keeps the session before our checks refuse it, and a resumed one has no chain of authorities."""
    authority = Authority(tmp_path)
    revoked, trusted = Authority(tmp_path, "revoked", parent=authority), tmp_path / "trusted.pem"
    trusted.write_bytes(authority.pem + revoked.pem)
    files = {"crl_file": str(authority.revoke(revoked)), "trusted_ca_file": str(trusted)}
    tls = Tls(authority.tls_config(authority.issue("server"), **files))
    stranger = revoked.issue("stranger")
    show_alone(stranger)
    for user, reason in ((stranger, "certificate revoked"), (authority.issue("user"), None)):
        context = client(authority, user)
        context.maximum_version = ssl.TLSVersion.TLSv1_2
        first = handshake(context, tls.accepting())
        second = handshake(context, tls.accepting(), session=first.client.session)
        assert second.server.session_reused
        assert (tls.check_client(first.server), tls.check_client(second.server)) == (reason, reason)


@pytest.mark.usefixtures("session_cache")
@on_both_loops
def test_a_session_with_an_expired_certificate_is_rejected(loop: str, tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    now = [0.0]
    tls = Tls(authority.tls_config(authority.issue("server")), wall=lambda: now[0])

    async def test(listener: Listener) -> None:
        resuming = Resuming(listener.port, client(authority, authority.issue("user")))
        assert await resuming.admitted()
        now[0] = 1e11  # long after all certificates
        admitted = await resuming.admitted()
        assert admitted is not resuming.resumed

    run(loop, tls, test)


@pytest.mark.usefixtures("session_cache")
@on_both_loops
def test_a_handshake_reads_no_session_because_python_leaks_each_one(
    loop: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    authority, read, getter = Authority(tmp_path), [], ssl.SSLObject.session.fget
    monkeypatch.setattr(ssl.SSLObject, "session", property(lambda one: read.append(one.server_side) or getter(one)))

    async def test(listener: Listener) -> None:
        resuming = Resuming(listener.port, client(authority, authority.issue("user")))
        assert await resuming.admitted()
        assert await resuming.admitted()

    run(loop, Tls(authority.tls_config(authority.issue("server"))), test)
    assert not any(read)


# Invalid files at the start


def test_an_invalid_file_is_an_error_with_its_name(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    server, other = authority.issue("server"), authority.issue("other")
    encrypted, garbage = tmp_path / "encrypted.pem", tmp_path / "garbage.pem"
    garbage.write_text("garbage")
    subprocess.run(
        ["openssl", "ec", "-in", server.key_file, "-out", encrypted, "-aes256", "-passout", "pass:secret"],
        check=True,
        capture_output=True,
    )
    good = TlsConfig(*server.files, trusted_ca_file=str(authority.path), verify_clients=True)
    cases = {
        "No such file": good._replace(cert_file=str(tmp_path / "none.pem")),
        "the private key is encrypted": good._replace(key_file=str(encrypted)),
        "mismatch": good._replace(key_file=str(other.key_file)),
        "garbage.pem: no certificate": good._replace(trusted_ca_file=str(garbage)),
        "garbage.pem": good._replace(crl_file=str(garbage)),
        "insecure TLS cipher suite 'TLS_RSA_WITH_RC4_128_SHA'": good._replace(
            cipher_suites=("TLS_RSA_WITH_RC4_128_SHA",)
        ),
    }
    for reason, config in cases.items():
        with pytest.raises(TlsError) as raised:
            load(config)
        assert reason in str(raised.value)
        assert "_ssl.c" not in str(raised.value)


def test_a_rejected_client_is_logged_once_and_many_do_not_fill_the_log(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("cluster.tls.contexts.MAX_REFUSED_LOGGED", 2)
    authority = Authority(tmp_path)
    guarded = Tls(authority.tls_config(authority.issue("server"))).guard(Echo)
    for remote in "aabc":
        connection = {"ssl_object": Mock(getpeercert=dict), "peername": (remote, 1)}
        guarded().connection_made(Mock(get_extra_info=connection.get))
    assert [vars(line)["fields"]["remote"] for line in caplog.records] == ["a", "b"]


@pytest.mark.parametrize("in_place", [False, True])
def test_a_new_file_is_noticed_even_with_the_size_and_the_time_of_the_old_one(in_place: bool, tmp_path: Path) -> None:
    """Images and package managers give all files the same time. The expiry changes without a new connection."""
    trusted, new = tmp_path / "trusted.pem", tmp_path / "new.pem"
    authorities = Authority(tmp_path, "old", days=10), Authority(tmp_path, "renewed", days=20)
    for file, authority in zip((trusted, new), authorities, strict=True):
        file.write_bytes(authority.pem.ljust(2000, b"\n"))
        os.utime(file, (0, 0))
    tls = Tls(authorities[0].tls_config(authorities[0].issue("server"), trusted_ca_file=str(trusted)))
    before = tls.expiries[str(trusted)]
    if in_place:  # as with `cp -p`
        changed_ns = trusted.stat().st_ctime_ns
        trusted.write_bytes(new.read_bytes())
        os.utime(trusted, (0, 0))
        while trusted.stat().st_ctime_ns == changed_ns:  # the clock of a file system advances in steps
            os.utime(trusted, (0, 0))
    else:
        new.replace(trusted)
    assert tls.expiries[str(trusted)] > before


def test_a_new_file_behind_an_unchanged_link_is_noticed(tmp_path: Path) -> None:
    """Kubernetes replaces the files of a secret in this way."""
    link, target = tmp_path / "link.pem", tmp_path / "target.pem"
    old, renewed = Authority(tmp_path, "old", days=10), Authority(tmp_path, "renewed", days=20)
    target.write_bytes(old.pem)
    link.symlink_to(target)
    tls = Tls(old.tls_config(old.issue("server"), trusted_ca_file=str(link)))
    before = tls.expiries[str(link)]
    target.write_bytes(renewed.pem)
    assert tls.expiries[str(link)] > before


@pytest.mark.parametrize(("verify_servers", "admitted"), [(True, [True, False]), (False, [True, True])])
def test_without_a_file_of_authorities_those_of_the_system_verify_servers(
    loop: str, verify_servers: bool, admitted: list[bool], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    system, other = Authority(tmp_path, "system"), Authority(tmp_path, "other")
    monkeypatch.setenv("SSL_CERT_FILE", str(system.path))
    dialler = Tls(TlsConfig(*system.issue("one").files, verify_servers=verify_servers))

    async def test() -> None:
        for authority, expected in zip((system, other), admitted, strict=True):
            async with Listener(Tls(TlsConfig(*authority.issue("two").files))) as listener:
                assert await listener.admits(dialler.dialling()) is expected

    run_on(loop, test)


def test_clients_with_certificates_get_no_session_tickets(loop: str, tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    context = client(authority, authority.issue("user"))

    async def test(listener: Listener) -> None:
        for context.maximum_version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
            stream = await listener.open(context)
            assert await stream.ask()
            session = stream.writer.get_extra_info("ssl_object").session
            stream.writer.transport.abort()
            assert not session.has_ticket

    run(loop, Tls(authority.tls_config(authority.issue("server"))), test)


def test_the_contexts_check_what_the_configuration_asks_for(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    issued = authority.issue("server")
    strict = load(authority.tls_config(issued))
    assert (strict.client.check_hostname, strict.server.check_hostname, strict.server.num_tickets) == (True, False, 0)
    assert strict.server.options & strict.client.options & ssl.OP_NO_RENEGOTIATION
    lax = Tls(TlsConfig(*issued.files, verify_servers=False))
    assert lax.accepting().num_tickets > 0
    assert lax.check_server(Mock(**{"getpeercert.return_value": {}})) is None


def test_a_file_of_authorities_without_a_certificate_is_an_error_even_if_nothing_is_verified(tmp_path: Path) -> None:
    (empty := tmp_path / "empty.pem").touch()
    with pytest.raises(TlsError, match=r"cannot use .*empty\.pem"):
        load(TlsConfig(*Authority(tmp_path).issue("server").files, str(empty), verify_servers=False))


def test_a_missing_file_is_reported_in_plain_words(tmp_path: Path) -> None:
    with pytest.raises(TlsError, match=r"missing: No such file or directory$"):
        load(TlsConfig(str(tmp_path / "missing"), str(tmp_path / "missing")))


@pytest.mark.usefixtures("session_cache")
def test_no_session_is_resumed_after_a_change_of_authorities(loop: str, tmp_path: Path) -> None:
    authority = Authority(tmp_path)

    async def test(listener: Listener) -> None:
        resuming = Resuming(listener.port, client(authority, authority.issue("user")))
        assert [(await resuming.admitted(), resuming.resumed) for _ in range(2)] == [(True, False), (True, True)]
        authority.path.write_bytes(authority.pem + Authority(tmp_path, "new").pem)
        assert (await resuming.admitted(), resuming.resumed) == (True, False)

    run(loop, Tls(authority.tls_config(authority.issue("server"))), test)


def test_an_accepted_client_is_not_logged(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    tls = Tls(TlsConfig(*Authority(tmp_path).issue("server").files, verify_servers=False))
    tls.guard(Mock)().connection_made(transport := Mock(**{"get_extra_info.return_value": None}))
    assert (transport.set_protocol.called, caplog.messages) == (True, [])
