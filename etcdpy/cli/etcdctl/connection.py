"""The connection of a command to the cluster: address, certificates and user, from flags and `ETCDCTL_*` variables."""

from __future__ import annotations

import os
import sys
from codecs import BOM_UTF8
from collections.abc import Mapping
from contextlib import suppress
from getpass import getpass
from typing import Any, Final, NamedTuple
from urllib.parse import urlencode

from etcdpy.base.names.resolver import DnsError, wait_for_any
from etcdpy.client.blocking.connections import Connections
from etcdpy.client.endpoints import Endpoints, with_schemes
from etcdpy.client.errors import EtcdError, from_body
from etcdpy.client.flow import Flow
from etcdpy.client.http import FORM, Answer, Request
from etcdpy.client.keys import path_of
from etcdpy.client.session import Session
from etcdpy.client.tls import make_context

WITH_CLUSTER_ID: Final = ("/v2/keys", "/v2/members")
"""etcd's answers to these requests have a cluster id."""


class Target(NamedTuple):
    """The address of the cluster, and the settings for connections."""

    endpoints: tuple[str, ...]
    ca: str | None = None
    cert: str | None = None
    key: str | None = None
    user: str | None = None
    password: str | None = None
    timeout: float = 5.0
    debug: bool = False
    learns: bool = True
    """Whether the command may also use other members."""
    dns_seconds: float = 0.0
    """For `wait_for_dns`. It is 0 if the user has chosen a timeout."""

    def wait_for_dns(self) -> None:
        """A command is a new process, which knows no addresses. If the first name server is down, each look-up takes
        5 s, so no command could ever succeed within the default timeout. The command itself reports a failure."""
        if self.dns_seconds:
            with suppress(DnsError, ValueError):
                wait_for_any(Endpoints(self.endpoints).hosts, self.dns_seconds)

    def at(self, endpoints: str) -> Target:
        """The same settings for a list of endpoints as people type it. One without a scheme has TLS if there are
        certificates."""
        urls = with_schemes(endpoints, has_tls=bool(self.ca or self.cert or self.key))
        return self._replace(endpoints=tuple(urls))


class _DebugSession(Session):
    """Prints each request."""

    def ask(self, request: Request, timeout: float | None = None) -> Flow[Answer]:
        url = self.endpoints.known[0].url + request.target
        has_password = request.target.endswith("/authenticate")
        data = f" -d {request.body!r}" if request.body and not has_password else ""
        print(f"cURL Command: curl -X {request.method} {url}{data}", file=sys.stderr)
        return super().ask(request, timeout)


class Connection:
    """Connects with the first request. `output` is the output format."""

    def __init__(self, target: Target, output: str) -> None:
        """Raises ValueError for an invalid file or URL."""
        self.target = target
        self.output = output
        kind = _DebugSession if target.debug else Session
        self.session = kind(target.endpoints, target.user, target.password, target.timeout, learns=target.learns)
        tls = make_context(target.ca, target.cert, target.key) if self.session.endpoints.have_tls else None
        self._connections = Connections(self.session.credentials, tls)
        self.run = self._connections.run
        if target.debug:
            print(f"Cluster-Endpoints: {', '.join(target.endpoints)}", file=sys.stderr)

    def close(self) -> None:
        self._connections.close()

    def ask(self, request: Request) -> Answer:
        """Raises an exception for an error response."""
        return self.run(self._checked(request))

    def _checked(self, request: Request) -> Flow[Answer]:
        answer = yield from self.session.ask(request)
        is_of_etcd = answer.cluster_id or not request.target.startswith(WITH_CLUSTER_ID)
        if answer.status >= 400 or not is_of_etcd:
            raise from_body(answer.status, answer.json())
        return answer

    def get(self, key: str, **flags: bool) -> Answer:
        query = "&".join(f"{name}=true" for name, wanted in flags.items() if wanted)
        return self.ask(Request("GET", path_of(key) + (f"?{query}" if query else "")))

    def write(self, method: str, key: str, parameters: Mapping[str, Any]) -> Answer:
        """Parameters that are None, "", 0 or False are left out, and a TTL below 0."""
        wanted = {
            name: "true" if value is True else value
            for name, value in parameters.items()
            if name == "value" or (value and (name != "ttl" or value > 0))
        }
        fields = urlencode(wanted, errors="surrogateescape")
        if method == "DELETE":
            return self.ask(Request(method, path_of(key) + (f"?{fields}" if fields else "")))
        return self.ask(Request(method, path_of(key), fields, FORM))


def ask_password(prompt: str) -> str:
    """Reads a password from the terminal, or a line from a pipe. The rest of the pipe may be for another program."""
    if not sys.stdin.isatty():
        print(prompt, flush=True)
        with open(sys.stdin.fileno(), "rb", buffering=0, closefd=False) as pipe:
            return os.fsdecode(pipe.readline().removeprefix(BOM_UTF8)).removesuffix("\n").removesuffix("\r")
    try:
        return getpass(prompt)
    except EOFError:  # Ctrl-D
        return ""


def describe(error: EtcdError) -> str:
    """The error in etcdctl's format."""
    cause = f" ({error.cause})" if error.cause else ""
    return f"{error.code}: {error.message}{cause} [{error.index}]" if error.code else error.message
