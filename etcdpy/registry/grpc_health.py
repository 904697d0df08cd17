"""Asks a server for its health by gRPC's standard service, `grpc.health.v1`."""

from __future__ import annotations

import contextlib
import ssl
from typing import Final

from etcdpy.base.protocol.kinds import INT64, Field, Message
from etcdpy.base.protocol.status import DEADLINE_EXCEEDED
from etcdpy.client.endpoints import Endpoint
from etcdpy.client.flow import Call, Flow, Reply
from etcdpy.client.http import ConnectionFailed, timed_out
from etcdpy.client.v3.blocking.channels import Channels
from etcdpy.client.v3.codec import decode

PATH: Final = "/grpc.health.v1.Health/Check"
RESPONSE: Final = Message("grpc.health.v1.HealthCheckResponse", Field("status", 1, INT64))
SERVING: Final = 1
OTHER_STATUSES: Final = {0: "UNKNOWN", 2: "NOT_SERVING", 3: "SERVICE_UNKNOWN"}
MOST_BYTES: Final = 1 << 16
"""In a response. A container must not fill the registrar's memory."""


def why_not_serving(endpoint: Endpoint, tls: ssl.SSLContext | None, timeout: float) -> tuple[str, str]:
    """Return the reason, which is empty if the server is healthy, and any details that the server sent.

    The request is empty, so it is about the server as a whole."""
    try:
        with contextlib.closing(Channels(tls)) as channels:
            reply = channels.run(_reply(Call(endpoint, PATH, b"", timeout, timeout, timeout, most_bytes=MOST_BYTES)))
    except ConnectionFailed as failure:
        return str(failure), ""
    if reply.code == DEADLINE_EXCEEDED:  # the server knows the timeout, and may notice it first
        return str(timed_out()), ""
    if reply.code:
        return f"gRPC status {reply.code}", repr(reply.text[:200])
    try:
        status = decode(RESPONSE, reply.message).get("status", 0)
    except ValueError as error:
        return "invalid response", str(error)
    if status == SERVING:
        return "", ""
    return f"serving status {OTHER_STATUSES.get(status, status)}", ""


def _reply(call: Call) -> Flow[Reply]:
    reply: Reply = yield call
    return reply
