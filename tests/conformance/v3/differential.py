"""Sends the same random requests to the gateways of etcd 3.7.5 and of etcdpy, and compares every answer.

python -m tests.conformance.v3.differential --seeds 20 --requests 2000
"""

from __future__ import annotations

import argparse
import http.client
import json
import random
import re
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Any, Final, NamedTuple, Self
from urllib.parse import urlsplit

from tests.conformance.v3.requests import Ask, Generator
from tests.support.cluster import Cluster
from tests.support.programs import program

FLAGS: Final = ("--bcrypt-cost=4",)
SHOWN_CHARACTERS: Final = 1500
IDS: Final = re.compile(r'"(cluster_id|member_id|raft_term)":"?\d+"?,?')
"""They differ between any two clusters."""

HASH: Final = re.compile(r',"hash":\d+')
"""That of `Hash` covers a member's whole database. That of `HashKV` must be equal."""

LEASE: Final = re.compile(r'("version":"\d+"),"lease":"\d+"')
"""Of a key without a value. With `keys_only`, etcd 3.7.5 leaves it out, which is a bug."""

TIME_LEFT: Final = re.compile(r'"TTL":"\d+"(?=,"grantedTTL")')
KEYS: Final = re.compile(r'(?<="keys":\[)[^]]+')
"""Of a lease. In etcd, their order is random."""

OTHER_REFUSALS: Final = (
    # etcd tells everybody which users have no password.
    ("password was given for no password user", "authentication failed"),
    # Invalid fields get the texts of etcd 3.5.
    ('"message":"proto:', '"code":3,'),
    # Of two errors in one request, etcdpy names the same as etcd 3.5, so that old logs give their old results.
    ("mvcc: required revision", "requested lease not found"),
    ("mvcc: required revision", "key not found"),
    ("requested lease not found", "key not found"),
)
"""Both servers refuse the request: a part of etcd's response, and a part of ours."""

TOKEN: Final = re.compile(r'"token":"[^"]+"')
PROTECTED: Final[tuple[tuple[str, Any], ...]] = (
    ("auth/role/add", {"name": "app"}),
    ("auth/role/grant", {"name": "app", "perm": {"permType": "READWRITE", "key": "YQ==", "range_end": "Yg=="}}),
    ("auth/role/grant", {"name": "app", "perm": {"permType": "READ", "key": "Yg=="}}),
    ("auth/user/add", {"name": "root", "password": "p"}),
    ("auth/user/add", {"name": "ann", "password": "p"}),
    ("auth/user/grant", {"user": "ann", "role": "app"}),
    ("auth/user/grant", {"user": "root", "role": "root"}),
    ("auth/enable", {}),
)
"""Switches authentication on."""


class Answer(NamedTuple):
    status: int
    body: str

    def __str__(self) -> str:
        return f"{self.status} {self.body[:SHOWN_CHARACTERS]}"

    def comparable(self, ask: Ask) -> Answer:
        body = IDS.sub("", "\n".join(map(_canonical, self.body.splitlines()))).replace('"header":{,', '"header":{')
        if ask.path == "maintenance/hash":
            body = HASH.sub("", body)
        if "keys_only" in ask.body:
            body = LEASE.sub(r"\1", body)
        body = TOKEN.sub('"token":"T"', TIME_LEFT.sub('"TTL":"T"', body))
        return Answer(self.status, KEYS.sub(lambda keys: ",".join(sorted(keys[0].split(","))), body))


def _canonical(line: str) -> str:
    """etcd 3.7 puts random spaces into its JSON. Our errors also keep the fields of 3.5, which clients read."""
    try:
        message = json.loads(line)
    except ValueError:
        return line
    if "code" in message:
        message.pop("error", None)
    elif "error" in message:
        message["error"] = {field: message["error"].get(field) for field in ("code", "message")}
    return json.dumps(message, separators=(",", ":"))


class Server:
    def __init__(self, endpoint: str) -> None:
        self._connection = http.client.HTTPConnection(urlsplit(endpoint).netloc, timeout=10)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *failure: object) -> None:
        self._connection.close()

    def ask(self, ask: Ask, token: str | None = None) -> Answer:
        headers = {"Authorization": token} if token else {}
        if ask.path == "watch":
            return self._watch(ask.body, headers)
        self._connection.request("POST", f"/v3/{ask.path}", ask.body.encode(), headers)
        response = self._connection.getresponse()
        return Answer(response.status, response.read().decode())

    def _watch(self, body: str, headers: dict[str, str]) -> Answer:
        """Changes the watched key, and reads until this change arrives. The answer has one line for each event, because
        their division into messages depends on timing."""
        with closing(http.client.HTTPConnection(self._connection.host, self._connection.port, timeout=10)) as stream:
            stream.request("POST", "/v3/watch", body, headers)
            response = stream.getresponse()
            seen = [json.loads(response.readline())["result"]]
            last = self._change(json.loads(body)["create_request"])
            while "canceled" not in seen[-1] and seen[-1].get("kv", {}).get("mod_revision") != last:
                message = json.loads(response.readline())["result"]
                seen += [{"id": message.get("watch_id"), **event} for event in message.get("events", ())] or [message]
        return Answer(response.status, "\n".join(json.dumps(one, separators=(",", ":")) for one in seen))

    def _change(self, watch: dict[str, Any]) -> str:
        """Makes an event that passes the filter of the watch. Returns its revision."""
        body, root = json.dumps({"key": watch["key"] or "AA=="}), self.token("root")
        answer = self.ask(Ask("kv/put", body), root)
        if "NOPUT" in watch.get("filters", ()):
            answer = self.ask(Ask("kv/deleterange", body), root)
        return str(json.loads(answer.body)["header"]["revision"])

    def token(self, user: str) -> str:
        for password in ("p", "q"):
            answer = self.ask(Ask("auth/authenticate", json.dumps({"name": user, "password": password})))
            if answer.status == 200:
                return str(json.loads(answer.body)["token"])
        return "invalid"


class EtcdEnded(Exception):
    """Some sequences of valid requests end the process of etcd."""


class Difference(NamedTuple):
    ask: Ask
    user: str
    etcd: Answer
    etcdpy: Answer

    def __str__(self) -> str:
        question = f"> {self.ask.path} {self.ask.body} as {self.user or 'nobody'}"
        return f"{question}\n  etcd   | {self.etcd}\n  etcdpy | {self.etcdpy}"


def differences(servers: tuple[Server, Server], seed: int, requests: int, *, protected: bool) -> Iterator[Difference]:
    """The requests whose answers differ."""
    choose, generator = random.Random(seed), Generator(seed, empty_ranges=not protected)
    if protected:
        for path, body in PROTECTED:
            for server in servers:
                server.ask(Ask(path, json.dumps(body)))
    for _ in range(requests):
        ask = generator.next()
        user = choose.choice(("root", "root", "ann", "ann", "nobody", "")) if protected else ""
        tokens = [server.token(user) if user else None for server in servers]
        ours = servers[1].ask(ask, tokens[1])
        try:
            answers = [servers[0].ask(ask, tokens[0]), ours]
        except ConnectionError:
            raise EtcdEnded(f"etcd gave no answer to {ask.path} {ask.body}") from None
        found = re.search(r'"revision":"(\d+)"', answers[0].body)
        generator.revision = int(found[1]) if found else generator.revision
        one, other = (answer.comparable(ask) for answer in answers)
        if one != other and not any(left in one.body and right in other.body for left, right in OTHER_REFUSALS):
            yield Difference(ask, user, one, other)


@contextmanager
def both(version: str = "3.7.5") -> Iterator[tuple[Server, Server]]:
    """New members with empty stores."""
    with (
        Cluster(1, program=[program("etcd", version)], flags=[*FLAGS, "--unsafe-no-fsync"]) as etcd,
        Cluster(1, flags=FLAGS) as etcdpy,
        Server(etcd.endpoints[0]) as one,
        Server(etcdpy.endpoints[0]) as other,
    ):
        yield one, other


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=20)
    parser.add_argument("--requests", type=int, default=2000)
    parser.add_argument("--first", type=int, default=1)
    arguments = parser.parse_args()
    total = 0
    for seed in range(arguments.first, arguments.first + arguments.seeds):
        with both() as servers:
            try:
                for difference in differences(servers, seed, arguments.requests, protected=seed % 2 == 0):
                    total += 1
                    print(f"seed {seed}: {difference}", flush=True)
            except EtcdEnded as reason:
                print(f"seed {seed}: {reason}, so the other requests of this seed are left out", flush=True)
    print(f"{arguments.seeds * arguments.requests} requests, {total} different answers")
    return 1 if total else 0


if __name__ == "__main__":
    sys.exit(main())
