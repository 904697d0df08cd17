"""The checks tell whether anybody is listening, and whether it works."""

from __future__ import annotations

import contextlib
import http.server
import os
import re
import signal
import socket
import ssl
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdpy.registry.checks import CheckFailed, make_check
from etcdpy.registry.instance import Instance
from tests.etcdpy.registry.library import ADDRESS, listening
from tests.support.canned import Canned, Reply, canned
from tests.support.certificates import Authority
from tests.support.cluster import eventually
from tests.support.ports import free_port
from tests.support.servers import HttpServer


def check(text: str | None, port: int, protocol: str = "tcp", timeout: float = 20.0) -> None:
    make_check(text, Instance("web", "1", ADDRESS, port, protocol))(timeout, lambda: False)


class Health(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(int(self.path.partition("=")[2]))
        self.end_headers()


@pytest.fixture
def web() -> Iterator[HttpServer]:
    """A server that answers /health?status=N with this status."""
    with HttpServer(Health) as server:
        yield server


@pytest.mark.parametrize("text", ["tcp", None])
def test_a_tcp_port_must_accept_connections(text: str | None) -> None:
    with listening() as port:
        check(text, port)
    with pytest.raises(CheckFailed, match=f"{ADDRESS}:{port}: Connection refused"):
        check(text, port)


def test_a_connection_to_itself_proves_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    """If nobody listens on a port, the kernel may choose the same port for the side of the check."""

    def connect_to_itself(host: str, port: int, timeout: float) -> socket.socket:
        connection, address = socket.socket(), (host, port)
        connection.bind(address)
        connection.connect(address)
        return connection

    monkeypatch.setattr("etcdpy.base.names.staggered.connect", connect_to_itself)
    with pytest.raises(CheckFailed, match="nobody listens"):
        check("tcp", free_port())


@pytest.mark.parametrize("text", ["udp", None])
@pytest.mark.parametrize("family", [socket.AF_INET, socket.AF_INET6])
def test_a_udp_port_must_be_bound(text: str | None, family: socket.AddressFamily) -> None:
    with socket.socket(family, socket.SOCK_DGRAM) as service:
        service.bind(("", 0))
        port = service.getsockname()[1]
        check(text, port, "udp")
    with pytest.raises(CheckFailed, match=f"UDP port {port}"):
        check(text, port, "udp")


def test_the_udp_port_of_a_client_is_no_service() -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.connect((ADDRESS, 53))
        with pytest.raises(CheckFailed):
            check("udp", client.getsockname()[1])


@pytest.mark.parametrize(("status", "passes"), [(200, True), (204, True), (302, False), (304, False), (503, False)])
def test_http_needs_a_good_status(web: HttpServer, status: int, passes: bool) -> None:
    text = f"http:/health?status={status}"
    if passes:
        check(text, web.port)
        return
    with pytest.raises(CheckFailed, match=f"/health.*: HTTP status {status}"):
        check(text, web.port)


def port_of(server: Canned) -> int:
    return int(server.url.rpartition(":")[2])


def moved(location: str, status: int = 301) -> Reply:
    return Reply(status=status, headers=(("Location", location),))


def test_a_request_has_the_headers_of_consul_s_check() -> None:
    with canned(moved("/next"), Reply()) as server:
        check("http:/health", port_of(server))
    usual = {
        "Host": f"{ADDRESS}:{port_of(server)}",
        "User-Agent": "Consul Health Check",
        "Accept": "text/plain, text/*, */*",
        "Accept-Encoding": "gzip",
        "Connection": "close",
    }
    assert [dict(one.headers) for one in server.received] == [usual, {**usual, "Referer": f"{server.url}/health"}]


@pytest.mark.parametrize(
    ("method", "status", "then"),
    [("HEAD", 303, "HEAD"), ("POST", 301, "GET"), ("PUT", 302, "GET"), ("POST", 307, "POST"), ("PUT", 308, "PUT")],
)
def test_the_method_before_and_after_a_redirect(method: str, status: int, then: str) -> None:
    with canned(moved("b", status), Reply()) as server:
        make_check("http:/in/a", Instance("web", "1", ADDRESS, port_of(server)), method=method)(20.0, lambda: False)
    assert [one.line for one in server.received] == [f"{method} /in/a", f"{then} /in/b"]
    assert server.received[0].headers["Content-Length"] == (None if method == "HEAD" else "0")


def test_the_end_of_the_redirects_decides() -> None:
    replies = moved("/a b?c=%2F#d"), moved("?e"), Reply(status=503)
    with canned(*replies) as server, pytest.raises(CheckFailed, match=r"/a%20b\?e: HTTP status 503"):
        check("http:/health", port_of(server))
    assert [one.line for one in server.received] == ["GET /health", "GET /a%20b?c=%2F", "GET /a%20b?e"]


def test_a_loop_of_redirects_fails() -> None:
    with canned(moved("/health")) as server, pytest.raises(CheckFailed, match="10 redirects"):
        check("http:/health", port_of(server))
    assert len(server.received) == 10


def test_all_redirects_share_one_timeout(web: HttpServer, monkeypatch: pytest.MonkeyPatch) -> None:
    def redirect_slowly(handler: Health) -> None:
        time.sleep(0.03)
        handler.wfile.write(b"HTTP/1.1 302 Found\r\nLocation: /\r\n\r\n")

    monkeypatch.setattr(Health, "do_GET", redirect_slowly)
    with pytest.raises(CheckFailed, match="in time"):
        check("http:/", web.port, timeout=0.1)


@pytest.mark.parametrize(
    ("location", "is_followed"),
    [
        ("HTTP://127.0.0.1:{own}/ok", True),
        ("//127.0.0.1:{own}/ok", True),
        ("http://127.0.0.1:{other}/ok", False),
        ("//127.0.0.1:{other}/ok", False),
        ("http://127.0.0.1:{own}@127.0.0.1:{other}/ok", False),
        ("http://localhost:{own}/ok", False),
        ("ftp://127.0.0.1:{own}/ok", False),
        ("http://127.0.0.1:port/ok", False),
        ("http://[/ok", False),
    ],
)
def test_a_redirect_is_followed_only_on_the_checked_address_and_port(
    web: HttpServer, monkeypatch: pytest.MonkeyPatch, location: str, is_followed: bool
) -> None:
    def respond(handler: Health) -> None:
        asked.append(handler.path)
        handler.send_response(200 if handler.path == "/ok" else 302)
        handler.send_header("Location", location.format(own=web.port, other=port_of(other)))
        handler.end_headers()

    asked: list[str] = []
    monkeypatch.setattr(Health, "do_GET", respond)
    outcome = contextlib.nullcontext() if is_followed else pytest.raises(CheckFailed, match="is not followed")
    with canned(Reply()) as other, outcome:
        check("http:/", web.port)
    assert (asked, other.received) == (["/", "/ok"] if is_followed else ["/"], [])


def test_https_verifies_the_certificate_on_request(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    authority, context = Authority(tmp_path), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*authority.issue("web", hosts=(ADDRESS,)).files)
    with canned(Reply(), tls=context) as server:
        instance = Instance("web", "1", ADDRESS, port_of(server))
        with pytest.raises(CheckFailed, match="certificate"):
            make_check("https:/", instance, verify=True)(20.0, lambda: False)
        monkeypatch.setenv("SSL_CERT_FILE", str(authority.path))
        make_check("https:/", instance, verify=True)(20.0, lambda: False)


def test_https_accepts_the_certificate_of_another_name(tmp_path: Path) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*Authority(tmp_path).issue("web", hosts=("web.example.org",)).files)
    with HttpServer(Health, context) as web:
        check("https:/health?status=200", web.port)


@pytest.mark.parametrize("text", ["http:/health", "https:/health"])
def test_a_silent_server_fails_at_the_timeout(text: str) -> None:
    with listening() as port, pytest.raises(CheckFailed, match="no answer in time"):
        check(text, port, timeout=0.2)


def test_a_command_must_succeed() -> None:
    check("exec:test 1 = 1 && true", 80)
    with pytest.raises(CheckFailed, match=r"exit code 3: the disk is full$"):
        check(r"exec:printf 'result: \377\n'; echo ' the disk is full ' >&2; exit 3", 80)
    with pytest.raises(CheckFailed, match=r"exit code -9$"):
        check("exec:kill -9 $$", 80)
    with pytest.raises(CheckFailed, match=r"exit code 1: 0{1,200}$"):
        check("exec:printf %05000d 0; false", 80)


def test_a_hanging_command_is_killed_with_its_children(tmp_path: Path) -> None:
    pids = tmp_path / "pids"
    with pytest.raises(CheckFailed, match=re.escape("not finished within 0.5 s")):
        check(f"exec:trap '' TERM; sleep 60 & echo $! > {pids}; wait", 80, timeout=0.5)
    eventually(lambda: not _runs(int(pids.read_text())), "end of the child")


def test_a_command_gets_signals_also_if_the_program_blocks_them() -> None:
    before = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    try:
        check("exec:sleep 60 & kill $!; wait $! || true", 80)
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def _runs(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except (FileNotFoundError, ProcessLookupError):
        return False


@pytest.mark.parametrize(
    "text",
    ["", "tcp:80", "udp:53", "ftp:/", "exec: ", "http", "http:health", "http://127.0.0.1/health", "exec:", "ping"],
)
def test_an_unknown_check_is_an_error(text: str) -> None:
    with pytest.raises(ValueError, match=f"^check {text!r}: expected tcp, udp, "):
        check(text, 80)


def test_a_command_leaves_no_process_behind() -> None:
    before = os.listdir("/proc/self/fd")
    for _ in range(3):
        check("exec:true", 80)
    assert len(os.listdir("/proc/self/fd")) == len(before)


def test_another_udp_port_does_not_count() -> None:
    with socket.socket(type=socket.SOCK_DGRAM) as other, socket.socket(type=socket.SOCK_DGRAM) as client:
        other.bind((ADDRESS, 0))
        client.connect((ADDRESS, 53))  # no other process can bind its port meanwhile
        with pytest.raises(CheckFailed):
            check("udp", client.getsockname()[1])


@pytest.mark.parametrize("text", ["tcp", "http:/health"])
@pytest.mark.parametrize("address", ["127.0.0.2", "::1"])
def test_a_check_uses_the_address_of_the_instance(text: str, address: str) -> None:
    with listening() as port, pytest.raises(CheckFailed, match=re.escape(address)):
        make_check(text, Instance("web", "1", address, port))(5.0, lambda: False)


def test_a_path_gets_only_the_escapes_that_it_lacks() -> None:
    with canned(Reply()) as server:
        check("http:/a b/ä%2F?at=1:2&full=1", port_of(server))
    assert [one.line for one in server.received] == ["GET /a%20b/%C3%A4%2F?at=1:2&full=1"]


def test_a_command_has_the_environment_but_not_the_input_of_the_program(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLOUR", "red")
    before = os.dup(0)
    try:
        with Path(__file__).open() as text:
            os.dup2(text.fileno(), 0)
        check('exec:test "$COLOUR" = red && ! read line', 80)
    finally:
        os.dup2(before, 0)
        os.close(before)


def test_a_command_does_not_ignore_a_broken_pipe_as_python_does() -> None:
    with pytest.raises(CheckFailed, match=f"exit code {-signal.SIGPIPE}$"):
        check("exec:kill -PIPE $$", 80)


def test_a_cancelled_command_is_killed_and_leaves_no_zombie(tmp_path: Path) -> None:
    file = tmp_path / "pid"
    run = make_check(f"exec:echo $$ > {file}; sleep 600", Instance("web", "1", ADDRESS, 80))
    with pytest.raises(CheckFailed):
        run(600.0, lambda: file.exists() and file.read_text() != "")
    assert not Path("/proc", file.read_text().strip()).exists()
