"""The small modules of this folder: redirects as in Go."""

from __future__ import annotations

import pytest

from etcdpy.server.http import responses

REDIRECTS = [
    ("/v2/keys/a/b", "", "/v2/keys/a/b", "/v2/keys/a/b"),
    ("/v2/x", "q=1&b=<", "/v2/x?q=1&b=<", "/v2/x?q=1&amp;b=&lt;"),
    ("/v2/keys/é/x", "", "/v2/keys/%C3%A9/x", "/v2/keys/%C3%A9/x"),
    ("/v2/keys/\"<&'>/x", "", "/v2/keys/%22%3C&%27%3E/x", "/v2/keys/%22%3C&amp;%27%3E/x"),
    ("/v2/keys/a", "é", "/v2/keys/a?%c3%a9", "/v2/keys/a?é"),
    ("/v2/keys/a", "b='\"c", "/v2/keys/a?b='\"c", "/v2/keys/a?b=&#39;&#34;c"),
    ("/x?/a", "", "/x%3F/a", "/x%3F/a"),
]


@pytest.mark.parametrize(("path", "query", "location", "shown"), REDIRECTS)
def test_redirects(path: str, query: str, location: str, shown: str) -> None:
    response = responses.redirect_response("GET", path, query, 301)
    assert response.status == 301
    assert response.headers == f"Content-Type: text/html; charset=utf-8\r\nLocation: {location}\r\n"
    assert response.body.decode() == f'<a href="{shown}">Moved Permanently</a>.\n\n'


def test_redirects_of_other_methods() -> None:
    response = responses.redirect_response("PUT", "/a", "", 301)
    assert (response.status, response.headers, response.body) == (301, "Location: /a\r\n", b"")
    assert responses.redirect_response("HEAD", "/a", "", 301).body == b""
