"""Gives the page's files to the browser.

Their paths contain a digest of all of them. So the browser keeps them, and after an upgrade it loads all new ones.
"""

from __future__ import annotations

import hashlib
from functools import cache
from pathlib import Path
from typing import Final

from etcdpy.server.http.request import Request
from etcdpy.server.http.responses import NOT_FOUND, Response

FOLDER: Final = Path(__file__).parent
START: Final = "page/index.html"
TYPES: Final = {
    ".css": "text/css; charset=utf-8",
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".svg": "image/svg+xml",
}

_SECURITY: Final = (
    "Content-Security-Policy: default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; "
    "img-src 'self' data:; base-uri 'none'; frame-ancestors 'none'; form-action 'none'\r\n"
    "Cross-Origin-Opener-Policy: same-origin\r\n"
    "Cross-Origin-Resource-Policy: same-origin\r\n"
    "Referrer-Policy: no-referrer\r\n"
    "X-Content-Type-Options: nosniff\r\n"
)
_FOR_EVER: Final = "Cache-Control: public, max-age=31536000, immutable\r\n"
_NEVER: Final = "Cache-Control: no-store\r\n"


async def serve_file(request: Request) -> Response:
    """Answers `/ui` with the page itself, and paths below it with the files that the page names."""
    return _responses().get(request.path.rstrip("/"), NOT_FOUND)


@cache
def _responses() -> dict[str, Response]:
    """By path. Read at the first request, because few members serve the page."""
    contents = {
        str(path.relative_to(FOLDER)): path.read_bytes()
        for path in sorted(FOLDER.glob("*/**/*"))
        if path.suffix in TYPES
    }
    digest = hashlib.sha256(b"".join(contents.values())).hexdigest()[:16]
    start = contents.pop(START).replace(b"{files}", f"/ui/{digest}".encode())
    return {
        "/ui": _response(START, start, _NEVER),
        **{f"/ui/{digest}/{name}": _response(name, content, _FOR_EVER) for name, content in contents.items()},
    }


def _response(name: str, content: bytes, caching: str) -> Response:
    return Response(200, f"{caching}Content-Type: {TYPES[Path(name).suffix]}\r\n{_SECURITY}", content)
