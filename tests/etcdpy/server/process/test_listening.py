"""Wildcard addresses and Unix sockets, and what a client and the log learn of a refused connection."""

import asyncio
import contextlib
import errno
import socket
import ssl
from unittest.mock import Mock

import pytest
import uvloop

from cluster.tls.contexts import Tls
from cluster.tls.refusals import REPEAT_SECONDS, RefusalLog
from etcdpy.base.golang.url import parse_socket_url
from etcdpy.server.process import listening
from etcdpy.server.process.acceptor import Acceptor
from etcdpy.server.process.descriptors import limit_for_clients
from tests.support.certificates import CLIENT, SERVER, Authority, key_usage
from tests.support.ports import free_port
from tests.support.waiting import until


def has_loopback_of_ipv6():
    with contextlib.suppress(OSError), socket.create_server(("::1", 0), family=socket.AF_INET6):
        return True
    return False


needs_ipv6 = pytest.mark.skipif(not has_loopback_of_ipv6(), reason="this machine has no IPv6")


class TellsAddress(asyncio.Protocol):
    def connection_made(self, transport):
        self.transport = transport

    def data_received(self, data):
        self.transport.write(repr(self.transport.get_extra_info("peername")).encode())


def ask(address, context=None, data=b"GET / HTTP/1.1\r\n\r\n"):
    family = socket.AF_UNIX if isinstance(address, str) else socket.AF_INET6 if ":" in address[0] else socket.AF_INET
    with contextlib.ExitStack() as stack:
        client = stack.enter_context(socket.socket(family))
        client.settimeout(20)
        client.connect(address)
        if context is not None:
            client = stack.enter_context(context.wrap_socket(client, server_hostname="127.0.0.1"))
        with contextlib.suppress(OSError):  # the server's alert has arrived before
            client.sendall(data)
        return client.recv(1000)


def serve(urls, scenario=lambda: None, tls=None, done=lambda: True, **options):
    async def all_of_it():
        with contextlib.closing(Acceptor(**options)) as acceptor:
            for url in urls.split(","):
                await acceptor.listen(parse_socket_url(url), TellsAddress, tls, limit_for_clients())
            await acceptor.start()
            result = await asyncio.to_thread(scenario)
            await until(done, "the end of the scenario")
            return result

    return uvloop.run(all_of_it())


@needs_ipv6
@pytest.mark.parametrize("hosts", ["[::]", "0.0.0.0", "[0::0]", "[::ffff:0.0.0.0]", "0.0.0.0 [::]", "0.0.0.0 [::1]"])
def test_a_wildcard_serves_both_families_and_shows_plain_addresses(hosts):
    port = free_port()
    urls = ",".join(f"http://{host}:{port}" for host in hosts.split())
    answers = serve(urls, lambda: [ask((host, port)).split(b"'")[1] for host in ("127.0.0.1", "::1")])
    assert answers == [b"127.0.0.1", b"::1"]


@pytest.mark.parametrize("host", ["[::]", "0.0.0.0"])
def test_a_wildcard_works_without_ipv6(host, monkeypatch):
    class OnlyIpv4(socket.socket):
        def __init__(self, family=-1, *args, **options):
            if family == socket.AF_INET6:
                raise OSError(errno.EAFNOSUPPORT, "Address family not supported by protocol")
            super().__init__(family, *args, **options)

    port = free_port()
    monkeypatch.setattr(listening.socket, "socket", OnlyIpv4)
    assert b"127.0.0.1" in serve(f"http://{host}:{port}", lambda: ask(("127.0.0.1", port)))


def test_a_wildcard_needs_its_port_in_both_families_unless_ports_are_shared():
    with socket.create_server(("127.0.0.1", 0), reuse_port=True) as other:
        url = f"http://[::]:{other.getsockname()[1]}"
        with pytest.raises(OSError, match="in use"):
            serve(url)
        assert serve(url, lambda: "started", reuse_port=True) == "started"


def test_a_url_for_another_purpose_cannot_open_a_tls_port_to_plain_http(tmp_path):
    authority, port = Authority(tmp_path), free_port()
    tls = Tls(authority.tls_config(authority.issue("server")))

    async def scenario():
        with contextlib.closing(Acceptor()) as acceptor:
            await acceptor.listen(parse_socket_url(f"https://localhost:{port}"), TellsAddress, tls, 1000)
            await acceptor.listen(parse_socket_url(f"http://127.0.0.1:{port}"), asyncio.Protocol, None, 1000)

    with pytest.raises(OSError, match="in use"):
        uvloop.run(scenario())


@pytest.mark.parametrize("name", ["localhost:2379", "./etcd.sock", "/proc/self/cwd/etcd.sock"])
def test_a_unix_socket_serves_both_schemes_and_replaces_that_of_a_killed_server(name, tmp_path, monkeypatch):
    authority = Authority(tmp_path / "pki")
    tls = Tls(authority.tls_config(authority.issue("server"), verify_clients=False))
    monkeypatch.chdir(tmp_path)
    with socket.socket(socket.AF_UNIX) as killed:
        killed.bind(name)
    assert all(serve(f"unix://{name},unixs://{name}", lambda: [ask(name), ask(name, authority.client())], tls))
    assert serve(f"unix://{name}", lambda: ask(name))
    assert list(tmp_path.iterdir()) == [authority.folder]


def test_a_unix_socket_replaces_no_file_and_no_running_server(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "file").write_text("precious")
    with socket.socket(socket.AF_UNIX) as running:
        running.bind("running")
        running.listen()
        for name in ("file", "running"):
            with pytest.raises(OSError, match=f"Unix socket {name}: Address already in use"):
                serve(f"unix://{name}")
    assert ((tmp_path / "file").read_text(), (tmp_path / "running").exists()) == ("precious", True)


ENCIPHERS = key_usage("key_encipherment", "data_encipherment")
REFUSED = {
    "did not return a certificate": lambda ours, theirs: ours.client(),
    "not in the CA file": lambda ours, theirs: ours.client(theirs.issue("user")),
    "has expired": lambda ours, theirs: ours.client(ours.expired("user")),
    "clientAuth": lambda ours, theirs: ours.client(ours.issue("user", usages=SERVER)),
    "digitalSignature": lambda ours, theirs: ours.client(ours.issue("user", usages=CLIENT, extensions=(ENCIPHERS,))),
    "does not trust our certificate": lambda ours, theirs: theirs.client(ours.issue("user")),
}


def logged(caplog):
    return [(record.fields["remote"], record.fields["reason"]) for record in caplog.records]


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
@pytest.mark.parametrize("reason", REFUSED)
def test_a_refused_handshake_is_logged_and_the_client_gets_an_alert(reason, version, tmp_path, caplog):
    ours, port = Authority(tmp_path), free_port()
    context = REFUSED[reason](ours, Authority(tmp_path, "other"))
    context.maximum_version = version

    def scenario():
        with pytest.raises(ssl.SSLError, match=r"alert|verify failed"):
            ask(("127.0.0.1", port), context)

    serve(f"https://127.0.0.1:{port}", scenario, Tls(ours.tls_config(ours.issue("server"))), lambda: caplog.records)
    assert [(remote, reason in said) for remote, said in logged(caplog)] == [("127.0.0.1", True)]


@pytest.mark.parametrize(("scheme", "reason"), [("https", "use https://"), ("http", "use http://")])
def test_the_wrong_scheme_is_answered_and_logged_once_but_a_port_check_is_not(scheme, reason, tmp_path, caplog):
    authority, address = Authority(tmp_path), ("127.0.0.1", free_port())

    def scenario():
        socket.create_connection(address).close()
        for _ in range(3):
            if scheme == "https":
                assert ask(address, data=b"PUT / HTTP/1.1\r\n\r\n" + bytes(1 << 20)).endswith(b"to an HTTPS server.\n")
                continue
            with pytest.raises(ssl.SSLError, match=r"WRONG_VERSION_NUMBER|RECORD_LAYER_FAILURE"):
                ask(address, authority.client())

    serve(f"{scheme}://127.0.0.1:{address[1]}", scenario, Tls(authority.tls_config(authority.issue("server"))))
    assert [(remote, said.endswith(reason)) for remote, said in logged(caplog)] == [("127.0.0.1", True)]


def test_refusals_are_logged_under_a_rate_limit_and_the_others_are_counted(caplog):
    clock = Mock(return_value=0.0)
    refusals = RefusalLog(2, clock)
    for clock.return_value in (0.0, REPEAT_SECONDS):
        for host in "aabcd":
            refusals.add((host, 1), ("own", 2379), "reason")
    lines = [(record.fields["remote"], record.fields.get("more_since_last_line")) for record in caplog.records]
    assert lines == [("a", None), ("b", 1), ("a", 2), ("b", 1)]
