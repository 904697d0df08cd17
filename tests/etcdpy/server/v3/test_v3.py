"""The small modules of this folder: clients recognise an error by its status, its code and its text."""

from __future__ import annotations

import json

import pytest

from etcdpy.server.v3 import errors
from etcdpy.server.v3.gateway.responses import error


@pytest.mark.parametrize(
    ("kind", "status", "code", "text"),
    [
        (errors.COMPACTED, 400, 11, "mvcc: required revision has been compacted"),
        (errors.FUTURE_REVISION, 400, 11, "mvcc: required revision is a future revision"),
        (errors.NO_SPACE, 429, 8, "mvcc: database space exceeded"),
        (errors.CORRUPT, 500, 15, "corrupt cluster"),
        (errors.LEASE_NOT_FOUND, 404, 5, "requested lease not found"),
        (errors.LEASE_EXISTS, 400, 9, "lease already exists"),
        (errors.NO_LEADER, 503, 14, "no leader"),
        (errors.EMPTY_USER, 400, 3, "user name is empty"),
        (errors.INVALID_TOKEN, 401, 16, "invalid auth token"),
        (errors.OLD_AUTH_REVISION, 400, 3, "revision of auth store is old"),
        (errors.DENIED, 403, 7, "permission denied"),
    ],
)
def test_the_errors_that_clients_handle_are_those_of_etcd(
    kind: errors.ErrorKind, status: int, code: int, text: str
) -> None:
    answer, message = error(kind), f"etcdserver: {text}"
    assert (answer.status, json.loads(answer.body)) == (status, {"error": message, "code": code, "message": message})
