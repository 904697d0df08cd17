"""The service grpc.health.v1.Health, which load balancers and Kubernetes' gRPC probes call.

As in etcd, only the server as a whole has a status. It changes once, to SERVING, when the server becomes ready. Both
messages have a single field, so they need no codec.
"""

from __future__ import annotations

from functools import partial
from typing import Final

from etcdpy.base.protocol.status import NOT_FOUND, StatusError
from etcdpy.server.grpc.call import Call, OneRequest

_NO_SERVICE_NAME: Final = (b"", b"\x0a\x00")
_SERVING: Final = b"\x08\x01"
_NOT_SERVING: Final = b"\x08\x02"
_SERVICE_UNKNOWN: Final = b"\x08\x03"


def check(call: Call, request: bytes) -> None:
    if request not in _NO_SERVICE_NAME:
        raise StatusError(NOT_FOUND, "unknown service")
    call.send(_SERVING if call.preface is None or call.preface.readiness.is_ready else _NOT_SERVING)
    call.finish()


def watch(call: Call, request: bytes) -> None:
    call.work.make_endless()
    if request not in _NO_SERVICE_NAME:
        call.send(_SERVICE_UNKNOWN)
    elif call.preface is None or call.preface.readiness.is_ready:
        call.send(_SERVING)
    else:
        call.send(_NOT_SERVING)
        readiness, announce = call.preface.readiness, partial(call.send, _SERVING)
        readiness.subscribe(announce)
        call.on_cancel = partial(readiness.unsubscribe, announce)


METHODS: Final[dict[str, OneRequest]] = {"/grpc.health.v1.Health/Check": check, "/grpc.health.v1.Health/Watch": watch}
