"""A faster way for the two most frequent requests: to put and to read one key, without options and without users.

The general way converts a request to a message and a command, and the result to another message. That takes as long as
all other work for the request. Here, a pattern recognises the request, and the answer is a template. The answers are
the same.
"""

from __future__ import annotations

import re
from binascii import a2b_base64
from typing import Any, Final

from etcdpy.http.fast_lane import Reply
from etcdpy.http.responses import Response
from etcdpy.v3.commands import Put
from etcdpy.v3.errors import EMPTY_USER
from etcdpy.v3.gateway import responses
from etcdpy.v3.gateway.key_values import key_value
from etcdpy.v3.rpc.kv import PUT_BYTES
from etcdpy.v3.service import Service, as_request_error
from etcdpy.v3.store.transaction import PutResult

_BASE64: Final = rb'"([A-Za-z0-9+/]++={0,2})"'
_RANGE: Final = re.compile(rb'\{"key": ?%b\}' % _BASE64)
_PUT: Final = re.compile(rb'\{"key": ?%b, ?"value": ?%b\}' % (_BASE64, _BASE64))


class SingleKeys:
    """`put` and `range` return False, and do nothing, if the request must take the general way."""

    def __init__(self, service: Service) -> None:
        header = service.header()
        self._service = service
        self._node = service.cluster.node
        self._ids = f'"cluster_id":"{header["cluster_id"]}","member_id":"{header["member_id"]}"'

    def put(self, body: bytes, reply: Reply) -> bool:
        found = _PUT.fullmatch(body)
        if found is None or not self._is_open:
            return False
        key, value = _decoded(found[1]), _decoded(found[2])
        if not key or not value or not self._service.quota.has_space(PUT_BYTES + len(key) + len(value)):
            return False
        self._node.propose(Put(key, value), lambda result: reply(self._put_answer(result)))
        return True

    def range(self, body: bytes, reply: Reply) -> bool:
        found = _RANGE.fullmatch(body)
        key = b"" if found is None else _decoded(found[1])
        if not key or not self._is_open:
            return False
        self._node.read_index(lambda failure: reply(self._range_answer(key, failure)))
        return True

    @property
    def _is_open(self) -> bool:
        return not self._service.machine.auth.enabled and not self._service.is_learner

    def _put_answer(self, result: Any) -> Response:
        if isinstance(result, PutResult):
            return self._answer(result.revision, "")
        return responses.error(as_request_error(result).kind)

    def _range_answer(self, key: bytes, failure: Exception | None) -> Response:
        machine = self._service.machine
        if failure is not None:
            return responses.error(as_request_error(failure).kind)
        if machine.auth.enabled:  # since the request came
            return responses.error(EMPTY_USER)
        record = machine.store.keys.living.get(key)
        found = "" if record is None else f',"kvs":[{key_value(record, has_value=True)}],"count":"1"'
        return self._answer(machine.store.revision, found)

    def _answer(self, revision: int, fields: str) -> Response:
        body = f'{{"header":{{{self._ids},"revision":"{revision}","raft_term":"{self._node.term}"}}{fields}}}'
        return Response(200, responses.STREAM_HEADERS, body.encode())


def _decoded(text: bytes) -> bytes:
    """Empty if the padding is wrong."""
    return b"" if len(text) % 4 else a2b_base64(text)
