from __future__ import annotations

import pytest

from etcdpy.http.request_line import (
    MAX_PARSED_LINE_BYTES,
    is_valid,
    rewrite,
)

LONG = b"a" * MAX_PARSED_LINE_BYTES
REST = b"Host: x\r\n\r\nbody"


@pytest.mark.parametrize(
    "line",
    [
        b"GET /\r\n",
        b"GET /a b HTTP/1.1\r\n",
        b"GET  /a HTTP/1.1\r\n",
        b"GET /a HTTP/1.1\n",
        b"GET /\xff\x01 HTTP/1.1\r\n",
        b"G(T / HTTP/1.1\r\n",
        b"GET / HTTP/2\r\n",
        b"\r\nGET / HTTP/1.1\r\n",
    ],
)
def test_invalid_request_lines_are_refused(line: bytes) -> None:
    assert not is_valid(line + REST)


@pytest.mark.parametrize("line", [b"GET / HTTP/1.1\r\n", b"DELETE /v2/keys/a%20b?c=d#e HTTP/1.0\r\n"])
def test_normal_request_lines_are_not_changed(line: bytes) -> None:
    assert is_valid(line + REST)
    assert rewrite(line + REST) == (line + REST, None)


@pytest.mark.parametrize(
    ("data", "line"),
    [
        (b"GET /\xc3\xa9 HTTP/1.1\r\n", ("GET", "/é")),
        (b"GET /\xff HTTP/1.1\r\n", ("GET", "/\udcff")),
        (b"FOO /a HTTP/1.1\r\n", ("FOO", "/a")),
        (b"get /a HTTP/1.1\r\n", ("get", "/a")),
        (b"GET /" + LONG + b" HTTP/1.1\r\n", ("GET", "/" + LONG.decode())),
        (b"GET * HTTP/1.1\r\n", ("GET", "*")),
        (b"CONNECT foo:80 HTTP/1.1\r\n", ("CONNECT", "foo:80")),
    ],
)
def test_unusual_request_lines_are_replaced(data: bytes, line: tuple[str, str]) -> None:
    assert is_valid(data + REST)
    assert rewrite(data + REST) == (b"POST / HTTP/1.1\r\n" + REST, line)
