"""Users identified by client certificates (`--client-cert-auth`): etcd, if it is installed, and both HTTP lanes of
etcdpy must follow the same rule."""

from __future__ import annotations

import contextlib
import http.client
import itertools
import json
import ssl
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest

from etcdpy.testing.cluster import PROGRAM
from tests.support.certificates import CLIENT, Authority
from tests.support.cluster import DEADLINE_SECONDS, HOST, Cluster, eventually
from tests.support.passwords import basic

from .servers import ETCD, NO_ETCD

COMMANDS = {
    "etcd": [str(ETCD), "--enable-v2=true"],
    "fast-lane": [*PROGRAM, "--bcrypt-cost=4", "--fast-lane=on"],
    "aiohttp-lane": [*PROGRAM, "--bcrypt-cost=4", "--fast-lane=off"],
}
KEYS_REQUESTS = [
    *itertools.product(("GET", "HEAD", "PUT", "POST", "DELETE"), ("/v2/keys/app/x", "/v2/keys/secret")),
    ("GET", "/v2/keys/app/k?quorum=true"),
    ("GET", "/v2/keys/secret?quorum=true"),
    ("GET", "/v2/keys/app/k?wait=true&waitIndex=1"),
    ("GET", "/v2/keys/secret?wait=true&waitIndex=1"),
    ("GET", "/v2/keys/?recursive=true"),
]
REQUESTS = [
    *KEYS_REQUESTS,
    ("GET", "/v2/auth/users"),
    ("GET", "/v2/auth/roles/alice"),
    ("PUT", "/v2/auth/users/alice"),
    ("DELETE", "/v2/auth/users/none"),
    ("POST", "/v2/members"),
    ("DELETE", "/v2/members/1"),
    ("GET", "/v2/members"),
    ("GET", "/v2/stats/self"),
    ("GET", "/v2/auth/enable"),
]


IDENTITIES: dict[str, tuple[str, str | None, str]] = {
    "root": ("root", None, "root"),
    "alice": ("alice", None, "alice"),
    "a certificate of nobody we know": ("nobody", None, "guest"),
    "a password beats a certificate": ("root", basic("alice", "pw"), "alice"),
    "a greater one, too": ("alice", basic("root", "pw"), "root"),
    "an unknown one, and a password": ("nobody", basic("alice", "pw"), "alice"),
    "a wrong password": ("root", basic("root", "no"), "no one"),
    "an unknown user": ("root", basic("mallory", "pw"), "no one"),
    "another scheme": ("root", "Bearer x", "no one"),
    "no password at all": ("root", "Basic", "no one"),
    "an empty header is none": ("root", "", "root"),
}
"""Name -> (certificate, `Authorization` header, the user that they identify)."""


def may(who: str, method: str, target: str, guests: bool) -> bool:
    if target in ("/v2/stats/self", "/v2/auth/enable") or (method, target) == ("GET", "/v2/members"):
        return True
    if not target.startswith("/v2/keys"):
        return who == "root"
    return {"root": True, "alice": "/app/" in target, "guest": guests, "no one": False}[who]


class Server:
    """Requests for keys have their own connections, because any other request would end the fast lane."""

    def __init__(self, port: int, contexts: Mapping[str, ssl.SSLContext]) -> None:
        self._port, self._contexts = port, contexts
        self._connections: dict[tuple[str, bool], http.client.HTTPSConnection] = {}

    def close(self) -> None:
        while self._connections:
            self._connections.popitem()[1].close()

    def ask(
        self, cert: str, method: str, target: str, value: Any = None, authorization: str | None = None
    ) -> tuple[int, bytes]:
        connection = self._connections.setdefault(
            (cert, target.startswith("/v2/keys") and method != "HEAD"),
            http.client.HTTPSConnection(HOST, self._port, context=self._contexts[cert], timeout=DEADLINE_SECONDS),
        )
        headers = {} if authorization is None else {"Authorization": authorization}
        body = None
        if value is not None:
            headers["Content-Type"], body = "application/json", json.dumps(value)
        connection.request(method, target, body, headers)
        answer = connection.getresponse()
        return answer.status, answer.read()

    def status(self, identity: str, method: str, target: str) -> int:
        cert, authorization, _ = IDENTITIES[identity]
        return self.ask(cert, method, target, {} if method in ("PUT", "POST") else None, authorization)[0]

    def told(self, method: str, target: str, value: Any = None) -> None:
        """Sends a request as root, which must succeed."""
        status, body = self.ask("root", method, target, value)
        assert status in (200, 201), body

    def set_up(self) -> None:
        for key in ("/app/k", "/secret"):
            self.told("PUT", f"/v2/keys{key}?value=v")
        kv = {"kv": {"read": ["/app/*"], "write": ["/app/*"]}}
        self.told("PUT", "/v2/auth/roles/alice", {"role": "alice", "permissions": kv})
        self.told("PUT", "/v2/auth/users/alice", {"user": "alice", "password": "pw", "roles": ["alice"]})
        self.told("PUT", "/v2/auth/users/root", {"user": "root", "password": "pw"})
        self.told("PUT", "/v2/auth/enable")

    def shut_guests_out(self) -> None:
        self.told(
            "PUT",
            "/v2/auth/roles/guest",
            {"role": "guest", "revoke": {"kv": {"read": ["/*"], "write": ["/*"]}}},
        )


@contextlib.contextmanager
def running(program: Sequence[str], directory: Path, authority: str = "ca") -> Iterator[Server]:
    ca = Authority(directory, authority)
    own = ca.issue("server")
    contexts = {name: ca.client(ca.issue(name, (), CLIENT)) for name in ("root", "alice", "nobody")}
    contexts[""] = ca.client(ca.issue("", ("root",), CLIENT))  # an alternative name is no user's name
    with Cluster(1, program=program, start=False) as cluster:
        member = cluster.members[0]
        member.command += [
            f"--listen-client-urls=https://{HOST}:{member.port}",
            f"--advertise-client-urls=https://{HOST}:{member.port}",
            f"--cert-file={own.cert_file}",
            f"--key-file={own.key_file}",
            f"--trusted-ca-file={ca.path}",
            "--client-cert-auth=true",
        ]
        member.start()
        with contextlib.closing(Server(member.port, contexts)) as server:
            eventually(lambda: is_healthy(server), "healthy member")
            server.set_up()
            yield server


def is_healthy(server: Server) -> bool:
    try:
        return server.ask("root", "GET", "/health")[0] == 200
    except OSError:
        server.close()
        return False


@pytest.mark.long
@pytest.mark.parametrize("kind", COMMANDS)
def test_certificates_and_passwords_give_the_right_permissions(kind: str, tmp_path: Path) -> None:
    if kind == "etcd" and ETCD is None:
        pytest.skip(NO_ETCD)
    with running(COMMANDS[kind], tmp_path) as server:
        for guests in (True, False):
            if not guests:
                server.shut_guests_out()
            cells = list(itertools.product(IDENTITIES, REQUESTS))
            if kind == "etcd":  # it is slow with passwords; the sample has every identity and every request
                cells = cells[:: len(IDENTITIES)]
            for identity, (method, target) in cells:
                allowed = may(IDENTITIES[identity][2], method, target, guests)
                status = server.status(identity, method, target)
                assert (status != 401) is allowed, (guests, identity, method, target, status)
                assert status < 500


@pytest.mark.parametrize("kind", ["fast-lane", "aiohttp-lane"])
def test_a_certificate_without_a_name_has_the_rights_of_a_guest(kind: str, tmp_path: Path) -> None:
    """Here etcd 3.4 has bugs: it closes the connection, or takes the name of the authority for that of the user."""
    with running(COMMANDS[kind], tmp_path, authority="root") as server:
        for guests in (True, False):
            if not guests:
                server.shut_guests_out()
            for cert, (method, target) in itertools.product(("", "nobody"), REQUESTS):
                status, _ = server.ask(cert, method, target, {} if method in ("PUT", "POST") else None)
                assert (status != 401) is may("guest", method, target, guests), (cert, method, target, status)
