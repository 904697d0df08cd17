"""Members as processes, as `etcdpy.testing` starts them for everybody, with what only our own tests need."""

from __future__ import annotations

import contextlib
import functools
import http.client
import itertools
import json
import os
import ssl
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any, NamedTuple, Self
from urllib.parse import quote, urlencode

from etcdpy.client import Client, KeyNotFound
from etcdpy.testing import cluster as testing
from etcdpy.testing.cluster import eventually
from etcdpy.testing.ports import HOST, reserved_ports

__all__ = [
    "DEADLINE_SECONDS",
    "HOST",
    "STEADY",
    "Answer",
    "Cluster",
    "Member",
    "catch_up",
    "clean_environment",
    "client_context",
    "delete_v2_keys",
    "eventually",
    "reserved_ports",
    "wait_until_joined",
]

DEADLINE_SECONDS = 20.0
STEADY = "--election-timeout=2000"
"""For tests that need one leader for several steps. On a busy machine, a leader can stand still for longer than the
usual timeout of test clusters. The first election takes no longer with this flag."""


class Answer(NamedTuple):
    status: int
    headers: Any
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)

    @property
    def node(self) -> Any:
        return self.json["node"]


class Member(testing.Member):
    """Sends plain HTTP requests to this very member, and never a second one."""

    def __init__(self, name: str, directory: Path, endpoint: str, peer_url: str, ca: Path | None) -> None:
        super().__init__(name, directory, endpoint, peer_url, ca)
        self.address, _, port = endpoint.partition("://")[2].rpartition(":")
        self.port = int(port)
        self._ca = ca

    @property
    def exit_status(self) -> int | None:
        """None while it runs. Negative if a signal has ended it."""
        return None if self._process is None else self._process.poll()

    def wait(self, seconds: float = DEADLINE_SECONDS) -> int:
        """Waits until the process ends by itself. Returns the exit code."""
        assert self._process is not None, f"{self.name} was never started"
        return self._process.wait(seconds)

    def connection(self, seconds: float = DEADLINE_SECONDS) -> http.client.HTTPConnection:
        if self._ca is None:
            return http.client.HTTPConnection(HOST, self.port, timeout=seconds)
        return http.client.HTTPSConnection(HOST, self.port, timeout=seconds, context=client_context(self._ca))

    def request(self, method: str, target: str, body: str | None = None, seconds: float = DEADLINE_SECONDS) -> Answer:
        """Raises OSError or HTTPException if there is no answer."""
        headers = {} if body is None else {"Content-Type": "application/x-www-form-urlencoded"}
        with contextlib.closing(self.connection(seconds)) as connection:
            connection.request(method, target, body, headers)
            response = connection.getresponse()
            return Answer(response.status, response.headers, response.read())

    def get(self, key: str, **parameters: str) -> Answer:
        return self.request("GET", f"/v2/keys{quote(key)}?{urlencode(parameters)}")

    def put(self, key: str, **form: str) -> Answer:
        return self.request("PUT", f"/v2/keys{quote(key)}", urlencode(form))


class Cluster(testing.Cluster):
    """With `start=False`, a test can prepare the members' files first, and starts them itself. `program` may be another
    server that takes etcd's flags. No member may log a traceback, unless it is a detail for debugging."""

    members: tuple[Member, ...]

    def __init__(
        self,
        members: int = 3,
        *,
        tls: bool = False,
        toxiproxy: bool = False,
        flags: Iterable[str] = (),
        program: Sequence[str] | None = None,
        start: bool = True,
    ) -> None:
        super().__init__(members, tls=tls, toxiproxy=toxiproxy, flags=flags)
        self._starts = start
        if program is not None:
            for member in self.members:
                member.command[: len(testing.PROGRAM)] = program

    def _member(self, name: str, endpoint: str, peer_url: str) -> Member:
        return Member(name, self.directory, endpoint, peer_url, self.ca)

    def __enter__(self) -> Self:
        testing.running.add(self)  # the report of a failed test shows the logs
        return super().__enter__() if self._starts else self

    def __exit__(self, *failure: object) -> None:
        logs = "".join(f"--- {member.name}\n{member.log_text}" for member in self.members)
        super().__exit__(*failure)
        if not any(failure):
            assert not _has_traceback(logs), logs

    def kill(self) -> None:
        for member in self.members:
            member.kill()

    @property
    def leader(self) -> Member:
        leader = super().leader
        assert isinstance(leader, Member)
        return leader

    @property
    def followers(self) -> list[Member]:
        leader = self.leader
        return [member for member in self.members if member is not leader]


def _has_traceback(log: str) -> bool:
    lines = itertools.pairwise(["", *log.splitlines()])
    return any("Traceback" in line and " debug " not in before for before, line in lines)


@functools.cache
def client_context(ca: Path) -> ssl.SSLContext:
    return ssl.create_default_context(cafile=ca)


def clean_environment() -> dict[str, str]:
    """The environment of this process, without variables that configure a member or a proxy."""
    proxies = {"HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY"}
    return {k: v for k, v in os.environ.items() if not k.startswith("ETCD") and k.upper() not in proxies}


def catch_up(cluster: testing.Cluster) -> None:
    """Returns when every member has applied all acknowledged changes. A health check is a quorum read."""
    for member in cluster.members:
        member.wait_until_healthy()


def delete_v2_keys(etcd: Client) -> None:
    for node in etcd.get("/", quorum=True).nodes:
        with contextlib.suppress(KeyNotFound):  # it has just expired
            etcd.delete(node.key, recursive=True)


def wait_until_joined(member: Member) -> None:
    """A new member can be healthy while it is still a learner, which has no vote and refuses most calls of v3."""

    def votes() -> bool:
        with contextlib.suppress(OSError, http.client.HTTPException):
            return member.request("GET", "/readyz/non_learner").status == 200
        return False

    member.wait_until_healthy()
    eventually(votes, f"promotion of {member.name}")
