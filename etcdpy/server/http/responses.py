"""General HTTP responses, with the same texts and headers as in Go."""

from __future__ import annotations

from http import HTTPStatus
from typing import Final

from etcdpy.base.golang import json_values
from etcdpy.base.golang.path import escape_path

Headers = str
"""Header lines, each with its line end."""


JSON_TYPE: Final[Headers] = "Content-Type: application/json\r\n"


_TEXT: Final[Headers] = "Content-Type: text/plain; charset=utf-8\r\n"


_HTML: Final = str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&#34;", "'": "&#39;"})


class Response:
    """A response. `body` is also present for HEAD requests, and `wire.encode` omits it. With `close`, the connection is
    closed afterwards."""

    __slots__ = ("body", "close", "headers", "status")

    def __init__(self, status: int, headers: Headers, body: bytes = b"", close: bool = False) -> None:
        self.status = status
        self.headers = headers
        self.body = body
        self.close = close

    def closing(self) -> Response:
        """The same response, but the connection is closed afterwards."""
        self.close = True
        return self


def json_response(
    value: json_values.Json, *, status: int = 200, headers: Headers = "", newline: bool = False
) -> Response:
    """The names of `headers` must come after `Content-Type` in the alphabet, because Go sorts them."""
    return Response(status, JSON_TYPE + headers, (json_values.dumps(value) + ("\n" if newline else "")).encode())


MAX_MESSAGE: Final = 200


SHOWN_OF_LONGER: Final = 100
"""Only messages with text from the client are longer than 200 characters. They are cut to this length."""


def message_response(status: int, message: str, headers: Headers = "") -> Response:
    """An error with a JSON object (etcd: httptypes.HTTPError)."""
    shown = message if len(message) <= MAX_MESSAGE else f"{message[:SHOWN_OF_LONGER]}..."
    return json_response({"message": shown}, status=status, headers=headers)


def text_response(text: str, *, status: int = 200) -> Response:
    """A response without a content type. As in Go, `wire.encode` adds one."""
    return Response(status, "", text.encode("utf-8", "surrogateescape"))


def http_error(status: int, text: str, headers: Headers = "") -> Response:
    """Go's http.Error. The names of `headers` must come after `X-Content-Type-Options` in the alphabet."""
    return Response(status, f"{_TEXT}X-Content-Type-Options: nosniff\r\n{headers}", f"{text}\n".encode())


NOT_FOUND: Final = http_error(404, "404 page not found")


def method_not_allowed(allowed: tuple[str, ...]) -> Response:
    refusal = http_error(405, "Method Not Allowed")
    return Response(refusal.status, f"Allow: {','.join(allowed)}\r\n{refusal.headers}", refusal.body)


def redirect_response(method: str, path: str, query: str, status: int) -> Response:
    """Redirects a client to the normalised path (Go: http.Redirect). The query does not change."""
    url = escape_path(path) + (f"?{query}" if query else "")
    raw = url.encode("utf-8", "surrogateescape")
    location = "".join(chr(byte) if byte < 0x80 else f"%{byte:x}" for byte in raw)
    headers = f"Location: {location}\r\n"
    if method in ("GET", "HEAD"):
        headers = f"Content-Type: text/html; charset=utf-8\r\n{headers}"
    if method != "GET":
        return Response(status, headers)
    page = f'<a href="{url.translate(_HTML)}">{HTTPStatus(status).phrase}</a>.\n\n'
    return Response(status, headers, page.encode("utf-8", "surrogateescape"))


def too_many_logins() -> Response:
    """The password was not checked, so it may be right."""
    return message_response(503, "too many logins are waiting: try again", "Retry-After: 1\r\n")
