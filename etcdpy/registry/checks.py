"""The checks that show whether an instance listens and works."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import ssl
import tempfile
import time
from collections.abc import Callable
from functools import cache, partial
from typing import IO, Final, TypeAlias
from urllib.parse import quote, urljoin, urlsplit

from etcdpy.base.names import staggered
from etcdpy.base.names.spelling import host_of
from etcdpy.client.blocking.connections import Connections
from etcdpy.client.endpoints import DEFAULT_PORTS, Endpoint
from etcdpy.client.flow import Flow, Open, Stream, now
from etcdpy.client.http import Answer, ConnectionFailed, Request
from etcdpy.client.tls import make_context
from etcdpy.registry.instance import Instance, with_port
from etcdpy.registry.system import is_udp_port_bound

Check: TypeAlias = Callable[[float, Callable[[], bool]], None]
"""Gets a timeout in seconds, and a function that tells whether it is cancelled. Raises CheckFailed with the reason."""

Tls: TypeAlias = Callable[[], ssl.SSLContext]

KINDS: Final = "tcp, udp, http:/PATH, https:/PATH, grpc, grpcs or exec:COMMAND"

SUCCESSES: Final = range(200, 300)
"""The HTTP statuses of a healthy service."""
REDIRECTS: Final = (301, 302, 303, 307, 308)
KEEPING_METHOD: Final = (307, 308)
MOST_REDIRECTS: Final = 10
HEADERS: Final = "User-Agent: Consul Health Check\r\nAccept: text/plain, text/*, */*\r\nConnection: close\r\n"
"""Those of Consul's checks. Services choose their response by them, and keep such requests out of their logs."""
IN_TARGET: Final = "/?&=%+,;:@!$'()*~"
"""The characters of a path and a query that need no escape."""

POLL_SECONDS: Final = 0.02
PROBE_SECONDS: Final = 0.2


class CheckFailed(Exception):
    """The instance did not pass this check.

    The message is for the local log. `reason` is published in the registry, so it must not contain a command, a query
    string or any output of the service: these may include secrets."""

    def __init__(self, message: str, reason: str | None = None) -> None:
        super().__init__(message)
        self.reason = reason or message


def make_check(text: str | None, instance: Instance, *, method: str = "GET", verify: bool = False) -> Check:
    """Parses one of `KINDS`. None means the instance's protocol.

    A certificate is verified only on request, because it is for the service's name, and the check uses the address."""
    kind, colon, argument = (instance.protocol if text is None else text).partition(":")
    if kind == "tcp" and not colon:
        return partial(_connect, instance.address, instance.port)
    if kind == "udp" and not colon:
        return partial(_find_udp_port, instance.port)
    place, tls = with_port(instance.address, instance.port), cache(partial(_tls, verify))
    if kind in ("grpc", "grpcs") and not colon:
        return partial(_call, Endpoint(f"{'https' if kind == 'grpcs' else 'http'}://{place}"), tls)
    if kind in ("http", "https") and argument.startswith("/") and not argument.startswith("//"):
        return partial(_ask, Endpoint(f"{kind}://{place}"), tls, method, quote(argument, safe=IN_TARGET))
    if kind == "exec" and argument.strip():
        return partial(_execute, argument)
    raise ValueError(f"check {text!r}: expected {KINDS}")


def loopback_hint(address: str, port: int) -> str:
    """Return advice if a program on this host accepts connections on loopback, but refuses them at `address`."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as probe:
            probe.bind((address, 0))  # fails for the address of another host
            probe.settimeout(PROBE_SECONDS)
            for loopback in ("127.0.0.1", "::1"):
                if loopback != probe.getsockname()[0] and _accepts(loopback, port):
                    probe.connect((address, port))  # last, because the program may have just started to listen
                    break
    except ConnectionRefusedError:
        return f"The program listens only on loopback ({loopback}): bind it to {'::' if ':' in address else '0.0.0.0'}"
    except (OSError, TypeError):  # TypeError: an invalid host name
        pass
    return ""


def _accepts(address: str, port: int) -> bool:
    try:
        _connect(address, port, PROBE_SECONDS, None)
    except CheckFailed:
        return False
    return True


def _connect(address: str, port: int, timeout: float, _: object) -> None:
    try:
        with staggered.connect(address, port, timeout) as connection:
            connected_to_itself = connection.getsockname() == connection.getpeername()
    except OSError as error:
        raise CheckFailed(f"{address}:{port}: {error.strerror or error}") from None
    if connected_to_itself:  # the kernel may choose the same port for our side while nobody listens on it
        raise CheckFailed(f"{address}:{port}: nobody listens")


def _find_udp_port(port: int, _timeout: float, _: object) -> None:
    """Asks the kernel: a datagram would prove nothing, because services need not answer it."""
    if not is_udp_port_bound(port):
        raise CheckFailed(f"no process has bound the UDP port {port}")


def _tls(verify: bool) -> ssl.SSLContext:
    if verify:
        return make_context(None, None, None)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    return tls


def _ask(endpoint: Endpoint, tls: Tls, method: str, target: str, timeout: float, _: object) -> None:
    """Follows redirects by the rules of Go's client, which Consul uses."""
    deadline, referer = now() + timeout, ""
    public_url = endpoint.url + target.partition("?")[0][:60]
    for _request in range(MOST_REDIRECTS):
        url = f"{endpoint.url}{target}"
        headers = HEADERS + referer + ("" if method == "HEAD" else "Accept-Encoding: gzip\r\n")
        request = Request(method, target, headers=headers)
        try:
            with contextlib.closing(Connections("", tls() if endpoint.is_tls else None)) as connections:
                response = connections.run(_head(endpoint, request, max(deadline - now(), 0.001)))
        except ConnectionFailed as failure:
            raise CheckFailed(f"{url}: {failure}", f"{public_url}: {failure}") from None
        status, location = response.status, response.headers.get(b"location")
        if status in SUCCESSES:
            return
        if status not in REDIRECTS or not location:
            raise CheckFailed(f"{url}: HTTP status {status}", f"{public_url}: HTTP status {status}")
        endpoint, target = _redirected(endpoint, url, quote(location.strip(), safe=f"{IN_TARGET}[]#"))
        method = method if status in KEEPING_METHOD or method == "HEAD" else "GET"
        referer = f"Referer: {url}\r\n"
    raise CheckFailed(f"{url}: stopped after {MOST_REDIRECTS} redirects", f"{public_url}: too many redirects")


def _head(endpoint: Endpoint, request: Request, timeout: float) -> Flow[Answer]:
    stream: Stream = yield Open(endpoint, request, timeout)
    stream.close()
    return stream.answer


def _redirected(endpoint: Endpoint, url: str, location: str) -> tuple[Endpoint, str]:
    """The endpoint and the target of the next request. A service must not direct our requests to anybody else."""
    with contextlib.suppress(ValueError):
        new = urlsplit(urljoin(url, location))
        port = DEFAULT_PORTS.get(new.scheme) if new.port is None else new.port
        if new.scheme in DEFAULT_PORTS and (host_of(new), port) == (endpoint.host, endpoint.port):
            target = (new.path or "/") + (new.query and f"?{new.query}")
            return Endpoint(f"{new.scheme}://{endpoint.name}"), target
    raise CheckFailed(
        f"{url}: the redirect to {location[:200]} is not followed: it leaves this address and port",
        f"{endpoint.url}: redirected to another address or port",
    )


def _call(endpoint: Endpoint, tls: Tls, timeout: float, _: object) -> None:
    from etcdpy.registry.grpc_health import why_not_serving  # other checks need no HTTP/2

    reason, message = why_not_serving(endpoint, tls() if endpoint.is_tls else None, timeout)
    if reason:
        reason = f"{endpoint.name}: {reason}"
        raise CheckFailed(f"{reason}: {message}" if message else reason, reason)


def _execute(command: str, timeout: float, is_cancelled: Callable[[], bool]) -> None:
    """The command has a process group of its own, so that its children can be killed with it. It gets signals even if
    this thread blocks them."""
    deadline = now() + timeout
    with tempfile.TemporaryFile() as output:
        files = [
            (os.POSIX_SPAWN_OPEN, 0, os.devnull, os.O_RDONLY, 0),
            (os.POSIX_SPAWN_DUP2, output.fileno(), 1),
            (os.POSIX_SPAWN_DUP2, output.fileno(), 2),
        ]
        pid = os.posix_spawn(
            "/bin/sh",
            ["sh", "-c", command],
            os.environ,
            file_actions=files,
            setpgroup=0,  # conda's Python lacks `setsid`
            setsigmask=(),
            setsigdef=(signal.SIGPIPE, signal.SIGXFSZ),  # Python ignores them
        )
        while not (ended := os.waitpid(pid, os.WNOHANG))[0]:
            time.sleep(POLL_SECONDS)
            if now() > deadline or is_cancelled():
                os.killpg(pid, signal.SIGKILL)
                os.waitpid(pid, 0)
                raise CheckFailed(
                    f"{command}: not finished within {timeout} s", f"the check command timed out after {timeout} s"
                )
        if code := os.waitstatus_to_exitcode(ended[1]):
            raise CheckFailed(
                f"{command}: exit code {code}{_last_line(output)}", f"the check command failed with exit code {code}"
            )


def _last_line(output: IO[bytes]) -> str:
    output.seek(max(output.seek(0, os.SEEK_END) - 200, 0))
    lines = output.read().decode(errors="replace").split("\n")
    return next((f": {line.strip()}" for line in reversed(lines) if line.strip()), "")
