"""The small modules of this folder: records in answers."""

from __future__ import annotations

import json

from etcdpy.v3.gateway.messages import RANGE_ANSWER
from etcdpy.v3.store.record import Record


def test_a_record_has_all_its_fields_but_no_value_with_keys_only() -> None:
    fields = {"key": "YQ==", "create_revision": "2", "mod_revision": "5", "version": "3", "lease": "-7"}
    for keys_only, expected in ((True, fields), (False, {**fields, "value": "eA=="})):
        answer = RANGE_ANSWER.encode({"kvs": [Record(b"a", b"x", 2, 5, 3, -7)], "keys_only": keys_only})
        assert json.loads(answer) == {"kvs": [expected]}
