"""The header of a write has the revision of that write, whatever else is in its log entry."""

import json

import pytest

from etcdpy.base.protocol.methods import METHODS
from etcdpy.server.v3.commands import Put
from tests.support.v3 import ALL, ask, result, run

PERMISSION = {"name": "app", "perm": {"key": "a"}}
LEADER = {"leader": {"key": "e/1", "rev": 3}}
SETUP = [
    ("lease/grant", {"ID": 1, "TTL": 60}),
    ("kv/put", {"key": "a", "lease": 1}),
    ("election/campaign", {"name": "ZQ==", "lease": 1}),
    ("auth/role/add", {"name": "app"}),
    ("auth/role/grant", PERMISSION),
    ("auth/user/add", {"name": "root", "password": "x"}),
    ("auth/user/grant", {"user": "root", "role": "root"}),
]
WRITES = {
    "kv/put": {"key": "b"},
    "kv/deleterange": {"key": "a"},
    "kv/txn": {"success": [{"requestPut": {"key": "b"}}]},
    "kv/compaction": {"revision": 2},
    "lease/grant": {"TTL": 60},
    "lease/revoke": {"ID": 1},
    "maintenance/alarm": {"action": "DEACTIVATE", "alarm": "NOSPACE"},
    "auth/enable": {},
    "auth/disable": {},
    "auth/user/add": {"name": "ann", "password": "x"},
    "auth/user/delete": {"name": "root"},
    "auth/user/changepw": {"name": "root", "password": "y"},
    "auth/user/grant": {"user": "root", "role": "app"},
    "auth/user/revoke": {"name": "root", "role": "root"},
    "auth/role/add": {"name": "other"},
    "auth/role/delete": {"role": "app"},
    "auth/role/grant": PERMISSION,
    "auth/role/revoke": {"role": "app", "key": "a"},
    "lock/lock": {"name": "bA==", "lease": 1},
    "lock/unlock": {"key": "e/1"},
    "election/campaign": {"name": "Zg==", "lease": 1},
    "election/proclaim": {**LEADER, "value": "new"},
    "election/resign": LEADER,
}


def test_the_table_has_every_write_whose_header_has_a_revision():
    """As in etcd, the headers of member changes have none, and MoveLeader has no header."""
    writes = {method.routes[0] for method in METHODS if method.changes}
    assert {path for path in writes if not path.startswith("cluster/")} - {*WRITES} == {
        "maintenance/transfer-leadership"
    }


@pytest.mark.parametrize("path", WRITES)
def test_a_write_reports_its_own_revision(path):
    async def scenario(api):
        for step in SETUP:
            await result(api, *step)
        store, propose, revisions = api.node.state.v3.store, api.node.propose, []

        def propose_before_another_write(command, done, *more):
            def finish(outcome):
                revisions.append(store.revision)
                store.put(Put(b"other"))
                done(outcome)

            propose(command, finish, *more)

        api.node.propose = propose_before_another_write
        answer = await ask(api, path, WRITES[path])
        assert [int(json.loads(answer.body)["header"]["revision"])] == revisions

    run(scenario, ALL[:1])
