"""Runs the load generator h2load, which speaks HTTP/1.1 and HTTP/2, with the headers of curl and of a proxy."""

from __future__ import annotations

import re
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import NamedTuple

from .address import Address
from .errors import BenchError
from .requests import DIRECTORY
from .scale import KEYS, VALUE_BYTES

CONNECTIONS = 64

_OF_CURL = ("user-agent: curl/7.88.1", "accept: */*")
_OF_PROXY = ("x-forwarded-for: 192.0.2.7", "traceparent: 00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01")
_TIMEOUT_SECONDS = 180


class Transport(NamedTuple):
    """`protocol` is the name for ALPN."""

    title: str
    protocol: str
    headers: tuple[str, ...]


TRANSPORTS = {
    "http1": Transport("HTTP/1.1", "http/1.1", _OF_CURL),
    "proxy": Transport("HTTP/1.1 with a proxy's headers", "http/1.1", _OF_CURL + _OF_PROXY),
    "http2": Transport("HTTP/2", "h2", _OF_CURL),
}
METHODS = ("put", "get")


class Load(NamedTuple):
    calls: int
    rate: float


def run(address: Address, transport: Transport, method: str, *options: str) -> Load:
    """Each connection has one request in flight, for 1,000 keys of v2. An option must limit the time or the number."""
    if shutil.which("h2load") is None:
        raise BenchError("no `h2load` on PATH, the load generator: apt-get install nghttp2-client")
    with tempfile.TemporaryDirectory() as directory:
        urls, body = Path(directory, "urls"), Path(directory, "body")
        urls.write_text("".join(f"{address.url}{DIRECTORY}{number:07d}\n" for number in range(KEYS)))
        command = ["h2load", f"--clients={CONNECTIONS}", f"--input-file={urls}", *options]
        command += [f"--header={header}" for header in transport.headers]
        command += [] if transport.protocol == "h2" else ["--h1"]
        if method == "put":
            body.write_text("value=" + "v" * VALUE_BYTES)
            command += [f"--data={body}", "--header=:method: PUT"]
            command += ["--header=content-type: application/x-www-form-urlencoded"]
        try:
            ended = subprocess.run(command, capture_output=True, text=True, timeout=_TIMEOUT_SECONDS, check=False)
        except subprocess.TimeoutExpired:
            raise BenchError(f"h2load did not end within {_TIMEOUT_SECONDS} s") from None
    return parse(ended.stdout + ended.stderr, transport.protocol)


def parse(output: str, protocol: str) -> Load:
    """Raises BenchError if a request failed, or if the server chose another protocol."""
    found = re.search(r"([\d.]+) req/s.*?(\d+) succeeded, (\d+) failed", output, re.DOTALL)
    if found is None or int(found[3]) or not int(found[2]):
        raise BenchError(f"requests failed under h2load: {found[0] if found else output.strip()}")
    if f"Application protocol: {protocol}" not in output and (protocol == "h2" or "protocol: h2" in output):
        raise BenchError(f"the server does not speak {protocol} with h2load")
    return Load(int(found[2]), float(found[1]))
