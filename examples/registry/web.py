"""A web server that says where it runs, or shows another server's page: `python web.py PORT [URL]`."""

from __future__ import annotations

import socket
import sys
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.request import ProxyHandler, build_opener

GREETING = "hello from"


def serve(port: int, page: Callable[[int], str]) -> None:
    """Serves the page at all addresses of this machine. With port 0, the system chooses a port. `page` gets it."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = page(self.connection.getsockname()[1]).encode()
            self.send_response(200)
            self.send_header("Content-Type", "text/plain; charset=utf-8")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    ThreadingHTTPServer(("", port), Handler).serve_forever()


def fetch(url: str) -> str:
    try:
        with build_opener(ProxyHandler({})).open(url, timeout=2) as response:  # `http_proxy` can't reach our servers
            return str(response.read().decode())
    except OSError as error:
        return f"{url}: {error}\n"


if __name__ == "__main__":
    port, *urls = sys.argv[1:]
    serve(int(port), lambda port: "".join(map(fetch, urls)) or f"{GREETING} {socket.gethostname()}:{port}\n")
