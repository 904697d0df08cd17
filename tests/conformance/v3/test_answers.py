"""The answers of the JSON gateway are those of etcd 3.7.5, and errors keep the form of 3.5.36."""

from __future__ import annotations

import json
from typing import Any, Final

import pytest

from tests.conformance.v3.differential import IDS, both, differences
from tests.conformance.v3.requests import AS_IN_3_5, MALFORMED, Ask

REQUESTS: Final = 600

APISIX: Final[tuple[tuple[str, Any], ...]] = (
    ("kv/range", {"key": "L2FwaXNpeC9yb3V0ZXM=", "range_end": "L2FwaXNpeC9yb3V0ZXQ="}),
    ("kv/put", {"key": "L2FwaXNpeC9yb3V0ZXMvMQ==", "value": "eyJpZCI6MX0=", "prev_kv": True}),
    ("kv/put", {"key": "L2FwaXNpeC9yb3V0ZXMvMQ==", "value": "eyJpZCI6Mn0=", "prev_kv": True}),
    ("lease/grant", {"TTL": 3600, "ID": 77}),
    ("kv/put", {"key": "L2FwaXNpeC9zZXJ2ZXJzLzE=", "value": "e30=", "lease": "77"}),
    ("kv/range", {"key": "L2FwaXNpeC8=", "range_end": "L2FwaXNpeDA=", "keys_only": True}),
    ("lease/keepalive", {"ID": "77"}),
    ("kv/lease/timetolive", {"ID": "77", "keys": True}),
    ("lease/leases", None),
    (
        "kv/txn",
        {
            "compare": [{"target": "CREATE", "key": "L2FwaXNpeC9yb3V0ZXMvMQ==", "createRevision": 0}],
            "success": [{"requestPut": {"key": "L2FwaXNpeC9yb3V0ZXMvMQ==", "value": "MQ=="}}],
        },
    ),
    (
        "kv/txn",
        {
            "compare": [{"target": "CREATE", "key": "L2FwaXNpeC9yb3V0ZXMvMQ==", "createRevision": 0}],
            "failure": [{"requestPut": {"key": "L2FwaXNpeC9yb3V0ZXMvMQ==", "value": "Mg=="}}],
        },
    ),
    ("kv/deleterange", {"key": "L2FwaXNpeC9yb3V0ZXMvMQ==", "prev_kv": True}),
    ("kv/lease/revoke", {"ID": "77"}),
    ("kv/range", {"key": "L2FwaXNpeC8=", "range_end": "L2FwaXNpeDA=", "limit": 10, "revision": 3}),
)
"""What lua-resty-etcd sends for APISIX: routes are read, written and deleted, and a server is registered."""

ALARM: Final = {"memberID": 5, "alarm": "NOSPACE"}
ALARMS: Final[tuple[tuple[str, Any], ...]] = (
    ("maintenance/alarm", {"action": "ACTIVATE", **ALARM}),
    ("maintenance/alarm", {"action": "ACTIVATE", **ALARM}),
    ("maintenance/alarm", {"action": "ACTIVATE"}),
    ("maintenance/alarm", {"action": "DEACTIVATE", "memberID": 5}),
    ("maintenance/alarm", {}),
    ("maintenance/alarm", {"action": "DEACTIVATE", **ALARM}),
    ("kv/put", {"key": "YQ=="}),
)

LEADER: Final = {"name": "ZQ==", "key": "ZS83", "rev": 4, "lease": 7}
LOCKS: Final[tuple[tuple[str, Any], ...]] = (
    ("lock/lock", {"name": "bA==", "lease": 7}),
    ("lease/grant", {"TTL": 600, "ID": 7}),
    *2 * [("lock/lock", {"name": "bA==", "lease": 7})],
    *2 * [("lock/unlock", {"key": "bC83"})],
    ("lock/unlock", {}),
    ("election/leader", {"name": "ZQ=="}),
    ("election/campaign", {"name": "ZQ==", "lease": 9}),
    *2 * [("election/campaign", {"name": "ZQ==", "lease": 7, "value": "MQ=="})],
    ("election/proclaim", {"leader": LEADER, "value": "Mg=="}),
    ("election/proclaim", {"leader": {**LEADER, "rev": 3}}),
    ("election/proclaim", {}),
    ("election/proclaim", {"leader": {}}),
    ("election/leader", {"name": "ZQ=="}),
    *2 * [("election/resign", {"leader": LEADER})],
    ("election/resign", {}),
    ("lock/lock", {"lease": 7}),
    ("maintenance/downgrade", {"version": "x"}),
    ("maintenance/downgrade", {"version": "3.1"}),
)


@pytest.mark.long
@pytest.mark.parametrize("seed", [1, 2], ids=["without users", "with users"])
def test_random_requests_get_equal_answers(seed: int) -> None:
    with both() as servers:
        found = differences(servers, seed, REQUESTS, protected=seed % 2 == 0)
        assert [str(one) for one in found] == []


@pytest.mark.parametrize("requests", [APISIX, ALARMS], ids=["APISIX", "alarms"])
def test_known_requests_get_etcds_answers(requests: tuple[tuple[str, Any], ...]) -> None:
    with both() as servers:
        for path, message in requests:
            ask = Ask(path, "" if message is None else json.dumps(message))
            etcd, etcdpy = (server.ask(ask).comparable(ask) for server in servers)
            assert etcd.status == 200
            assert etcdpy == etcd, path


def test_malformed_requests_get_the_answers_of_etcd_3_5() -> None:
    others = [Ask("/kv/range", "{}"), Ask("lease/keepalive", "{"), Ask("maintenance/downgrade", '{"action":"CANCEL"}')]
    with both("3.5.36") as servers:
        for ask in [*others, *(Ask("kv/range", one) for one in MALFORMED + AS_IN_3_5)]:
            etcd, etcdpy = ((status, IDS.sub("", body)) for status, body in (one.ask(ask) for one in servers))
            assert etcdpy == etcd, ask


def test_locks_elections_and_downgrades_get_etcds_answers() -> None:
    with both() as servers:
        for path, message in LOCKS:
            ask = Ask(path, json.dumps(message))
            etcd, etcdpy = (server.ask(ask).comparable(ask) for server in servers)
            assert etcdpy == etcd, (path, message)
