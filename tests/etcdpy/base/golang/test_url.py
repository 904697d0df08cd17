"""URLs as in Go. The expected texts come from etcd 3.4.23, built with Go 1.19."""

from __future__ import annotations

import contextlib
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdpy.base.golang.url import Url, UrlError, parse_url

NO_PORT = 'URL address does not have the form "host:port": '
BAD_SCHEME = "URL scheme must be http or https: "
URLS = [
    ("x", BAD_SCHEME + "x"),
    ("", BAD_SCHEME),
    ("ftp://1.2.3.4:1", BAD_SCHEME + "ftp://1.2.3.4:1"),
    ("http://1.2.3.4", NO_PORT + "http://1.2.3.4"),
    ("HTTP://1.2.3.4", NO_PORT + "HTTP://1.2.3.4"),
    ("unix://x:1", "unix sockets are not supported: unix://x:1"),
    ("http://1:2:3", NO_PORT + "http://1:2:3"),
    ("http:1.2.3.4:1", NO_PORT + "http:1.2.3.4:1"),
    ("http://1.2.3.4:1/x", "URL must not contain a path: http://1.2.3.4:1/x"),
    ("http://%zz:1", r'parse "http://%zz:1": invalid URL escape "%zz"'),
    ("http://x:1/%zz", r'parse "http://x:1/%zz": invalid URL escape "%zz"'),
    (" http://1.2.3.4:x", r'parse "http://1.2.3.4:x": invalid port ":x" after host'),
    ("http://a b:1", r'parse "http://a b:1": invalid character " " in host name'),
    ("http://[::1", "parse \"http://[::1\": missing ']' in host"),
    ("1.2.3.4:1", 'parse "1.2.3.4:1": first path segment in URL cannot contain colon'),
    ("://", 'parse "://": missing protocol scheme'),
    ("%", r'parse "%": invalid URL escape "%"'),
    ("a\tb", r'parse "a\tb": net/url: invalid control character in URL'),
]


@pytest.mark.parametrize(("url", "message"), URLS)
def test_bad_urls(url: str, message: str) -> None:
    with pytest.raises(UrlError) as caught:
        parse_url(url)
    assert str(caught.value) == message


@pytest.mark.parametrize(
    ("text", "url"),
    [
        ("http://1.2.3.4:1", Url("http", "1.2.3.4", 1)),
        (" HTTPS://[::1]:2 ", Url("https", "::1", 2)),
        ("http://:0", Url("http", "", 0)),
    ],
)
def test_urls(text: str, url: Any) -> None:
    assert parse_url(text) == url
    assert parse_url(str(url)) == url


@pytest.mark.parametrize(
    "url", ["http://u:p@1.2.3.4:1", "http://a:1?q", "http://a:1#f", "http://a:65536", "http://a:", "http://a;b:1"]
)
def test_unusable_urls_that_etcd_accepts_are_rejected(url: str) -> None:
    with pytest.raises(UrlError, match="URL must have"):
        parse_url(url)


@given(st.text(st.sampled_from("htp:/[]@%4z.1 ?#é\t")))
def test_any_text_is_a_url_or_raises_a_url_error(text: Any) -> None:
    with contextlib.suppress(UrlError):
        url = parse_url("http://" + text)
        assert parse_url(str(url)) == url


def test_the_highest_port_is_valid() -> None:
    assert parse_url("http://a:65535").port == 65_535
