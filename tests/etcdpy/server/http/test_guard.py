"""Websites can't use a browser to reach a member."""

from __future__ import annotations

import pytest

from etcdpy.base.golang.url import Url
from etcdpy.server.http.guard import Guard
from etcdpy.server.process.logs import TextFormatter
from etcdpy.server.process.record import REFUSALS
from tests.support.http_fakes import Api, request_bytes, run
from tests.support.links import Http1, Http2


async def status(api: Api, host: str, target: str = "/v2/keys", port: int = 0) -> int:
    """The second request only ends the connection. The fast lane would not answer one that does."""
    first = f"GET {target} HTTP/1.1\r\nHost: {host}\r\n\r\n".encode()
    return int((await api.raw(first + request_bytes("GET", target), port)).split()[1])


@pytest.mark.parametrize(
    ("host", "is_safe"),
    [
        ("etcd:2379", True),
        ("App.Localhost.:2379", True),
        ("10.0.0.1:2379", True),
        ("[::1]:2379", True),
        ("evil.example", False),
        ("evil.notlocalhost", False),
        ("localhost.evil.example", False),
        ("127.0.0.1.evil.example", False),
    ],
)
def test_loopback_allows_only_names_that_no_website_can_own(host: str, is_safe: bool) -> None:
    assert Guard().is_safe_host(host, on_loopback=True) == is_safe
    assert Guard().is_safe_host(host, on_loopback=False)


def test_a_member_answers_to_its_advertised_name_but_not_to_that_of_a_website() -> None:
    async def scenario(api: Api) -> None:
        for host, expected in (("etcd.example:2379", 200), ("evil.example:2379", 403)):
            assert await status(api, host) == expected
            assert await status(api, host, "/metrics", api.metrics_port) == expected
            for path in ("/health", "/livez", "/readyz", "/readyz/serializable_read"):
                assert (await status(api, host, path), await status(api, host, path, api.metrics_port)) == (200, 200)

    run(scenario, advertise_client_urls=(Url("http", "etcd.example", 2379),))


def test_a_list_of_hosts_allows_its_names_and_locks_out_no_address() -> None:
    async def scenario(api: Api) -> None:
        for host, expected in (("etcd.example:2379", 200), ("127.0.0.1:2379", 200), ("other:2379", 403)):
            assert await status(api, host) == expected
            assert await status(api, host, "/metrics", api.metrics_port) == expected
            for path in ("/health", "/livez", "/readyz", "/readyz/serializable_read"):
                assert (await status(api, host, path), await status(api, host, path, api.metrics_port)) == (200, 200)

    run(scenario, host_whitelist=frozenset(["etcd.example"]))


@pytest.mark.parametrize("on_loopback", [True, False])
def test_a_list_also_allows_the_names_that_no_stranger_can_point_here(on_loopback: bool) -> None:
    guard = Guard(frozenset(["listed.example"]), own_hosts=frozenset(["own.example"]))
    allowed = ["listed.example", "own.example:1", "LocalHost:1", "127.0.0.1", "[::1]:1", "10.0.0.1:1"]
    refused = ["other.example", "etcd", "a.localhost", "localhost.other.example", "127.0.0.1.other.example", ""]
    assert [host for host in allowed + refused if guard.is_safe_host(host, on_loopback=on_loopback)] == allowed


def test_a_name_beside_the_star_is_added_to_the_default() -> None:
    guard, hosts = Guard(frozenset(["*", "listed.example"])), ("listed.example", "etcd", "other.example")
    assert [guard.is_safe_host(host, on_loopback=True) for host in hosts] == [True, True, False]


@pytest.mark.parametrize("way", ["HTTP/1.1", "HTTP/2", "metrics"])
def test_the_response_and_one_line_of_the_log_name_the_flag(way: str, caplog: pytest.LogCaptureFixture) -> None:
    async def scenario(api: Api) -> None:
        port, path = (api.metrics_port, "/metrics") if way == "metrics" else (api.port, "/v2/keys")
        before = REFUSALS["host"]
        caplog.clear()
        for number in range(3):
            link = await (Http2 if way == "HTTP/2" else Http1).connect(port)
            response = link.request("GET", path, None, {"host": f"{number}{'x' * 500}.example"})
            assert await link.status(response) == 403
            assert b"add it to --host-whitelist" in response.body
            link.transport.abort()
        (record,) = caplog.records
        assert (record.levelname, "--host-whitelist" in record.message) == ("WARNING", True)
        assert (record.fields["host"], record.fields["remote"]) == ("0" + "x" * 299, "127.0.0.1")
        assert REFUSALS["host"] == before + 3

    run(scenario)


def test_a_refused_origin_is_logged_as_text(caplog: pytest.LogCaptureFixture) -> None:
    async def scenario(api: Api) -> None:
        assert (await api.ask("POST", "/v2/keys/a", headers='Origin: http://a" b=\u202e\r\n')).status == 403

    run(scenario)
    line = TextFormatter().format(caplog.records[0])
    assert "--cors" in line
    assert r'origin="http://a\" b=\u202e"' in line


@pytest.mark.parametrize(
    ("cors", "origin", "site", "allowed"),
    [
        ("*", "http://a.example", "", "GET PUT DELETE"),
        ("*", "http://a.example", "cross-site", "GET"),
        ("*", "http://etcd:8080", "same-site", "GET"),
        ("http://a.example", "http://b.example", "", "GET"),
        ("http://a.example", "http://a.example", "cross-site", "GET PUT DELETE POST"),
        ("http://a.example", "http://etcd:2379", "same-origin", "GET PUT DELETE POST"),
        ("http://a.example", "http://evil-etcd:2379", "", "GET"),
        ("http://a.example", "http://etcd:23790", "", "GET"),
        ("http://a.example", "", "", "GET PUT DELETE POST"),
    ],
)
def test_the_methods_that_a_web_page_may_use(cors: str, origin: str, site: str, allowed: str) -> None:
    guard, methods = Guard(origins=frozenset([cors])), ("GET", "PUT", "DELETE", "POST")
    assert [method for method in methods if guard.is_safe_origin(method, origin, site, "etcd:2379")] == allowed.split()


def test_a_host_with_colons_must_be_an_address() -> None:
    assert [Guard().is_safe_host(host, on_loopback=True) for host in ("[::1]:1", "[no:address]:1")] == [True, False]


@pytest.mark.parametrize(("origin", "host"), [("http://Etcd:2379", "etcd:2379"), ("http://etcd:2379", "ETCD:2379")])
def test_a_page_of_this_server_may_write_whatever_the_case_of_its_name(origin: str, host: str) -> None:
    assert Guard().is_safe_origin("POST", origin, "", host)


def test_a_page_without_an_origin_is_not_taken_for_one_of_this_server() -> None:
    assert not Guard().is_safe_origin("POST", "null", "", "")


@pytest.mark.parametrize("header", ["Origin: http://localhost", "Sec-Fetch-Site: same-origin"])
def test_a_browser_cannot_download_a_snapshot_even_from_a_page_of_this_server(header: str) -> None:
    async def scenario(api: Api) -> None:
        assert (await api.ask("POST", "/snapshot", headers=f"{header}\r\n")).status == 403

    run(scenario)
