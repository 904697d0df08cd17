"""Websites can't use a browser to reach a member."""

from __future__ import annotations

import pytest

from etcdpy.golang.url import Url
from etcdpy.http.guard import Guard
from tests.support.http_fakes import Api, request_bytes, run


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


def test_a_list_of_hosts_allows_exactly_its_names() -> None:
    async def scenario(api: Api) -> None:
        for host, expected in (("etcd.example:2379", 200), ("other:2379", 403)):
            assert await status(api, host) == expected
            assert await status(api, host, "/metrics", api.metrics_port) == expected
            for path in ("/health", "/livez", "/readyz", "/readyz/serializable_read"):
                assert (await status(api, host, path), await status(api, host, path, api.metrics_port)) == (200, 200)

    run(scenario, host_whitelist=frozenset(["etcd.example"]))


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
