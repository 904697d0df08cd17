"""The service grpc.health.v1.Health, which load balancers and Kubernetes' gRPC probes call.

As in etcd, only the server as a whole has a status, and it is SERVING. Both messages have a single field, so they need
no codec.
"""

from __future__ import annotations

from typing import Final

from etcdpy.base.protocol.status import NOT_FOUND, StatusError
from etcdpy.server.grpc.call import Call, OneRequest

_NO_SERVICE_NAME: Final = (b"", b"\x0a\x00")
_SERVING: Final = b"\x08\x01"
_SERVICE_UNKNOWN: Final = b"\x08\x03"


def check(call: Call, request: bytes) -> None:
    if request not in _NO_SERVICE_NAME:
        raise StatusError(NOT_FOUND, "unknown service")
    call.send(_SERVING)
    call.finish()


def watch(call: Call, request: bytes) -> None:
    """The status never changes, so there is only one response."""
    call.work.make_endless()
    call.send(_SERVING if request in _NO_SERVICE_NAME else _SERVICE_UNKNOWN)


METHODS: Final[dict[str, OneRequest]] = {"/grpc.health.v1.Health/Check": check, "/grpc.health.v1.Health/Watch": watch}
