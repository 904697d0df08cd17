"""Requests about the cluster itself, and the door to all other methods."""

from __future__ import annotations

from typing import Final

from etcdpy.base.protocol import methods
from etcdpy.base.protocol.kinds import Fields
from etcdpy.base.protocol.methods import Method
from etcdpy.client.errors import EtcdError, PermissionDenied, Unavailable
from etcdpy.client.flow import Flow
from etcdpy.client.v3.session import Request, Session, has_writes
from etcdpy.client.v3.values import validate_number
from etcdpy.client.values import Member

UNARY: Final = {
    method.path.rpartition(".")[2].replace("/", "."): method
    for method in methods.METHODS
    if not method.streams_responses
}
"""By names such as `Auth.UserAdd`."""


def call(session: Session, name: str, fields: Fields) -> Flow[Fields]:
    if name not in UNARY:
        raise ValueError(f"method {name!r}: expected one of {', '.join(UNARY)}")
    request = Request(UNARY[name], fields)
    request.writes = _writes(request.method, fields)
    is_local = name.startswith(("Cluster.", "Maintenance.")) and not (request.writes and request.method.changes)
    request.needs_leader = not (is_local or fields.get("serializable"))
    return session.ask(request)


def _writes(method: Method, fields: Fields) -> bool:
    """Whether a second attempt could do harm."""
    if method is methods.TXN:
        return has_writes(fields)
    if method is methods.ALARM:
        return fields.get("action") not in (None, 0, "GET")
    return method.changes or method in (methods.DEFRAGMENT, methods.DOWNGRADE)


def members(session: Session) -> Flow[list[Member]]:
    return [
        Member(
            f"{one.get('ID', 0):x}",
            one.get("name", ""),
            tuple(one.get("peerURLs", ())),
            tuple(one.get("clientURLs", ())),
        )
        for one in (yield from call(session, "Cluster.MemberList", {})).get("members", ())
    ]


def leader(session: Session) -> Flow[Member]:
    """Only a member that has a leader can name it. Raises Unavailable if there is none."""
    status = yield from session.ask(Request(methods.STATUS, {}, needs_leader=True))
    for member in (yield from members(session)):
        if int(member.id, 16) == status.get("leader"):
            return member
    raise Unavailable("the cluster has no leader", reasons={})


def is_healthy(session: Session) -> Flow[bool]:
    """A member checks the permission after the quorum has confirmed the read. So this needs no login."""
    try:
        yield from session.ask(Request(methods.RANGE, {"key": b"health", "count_only": True}, anonymous=True))
    except EtcdError as error:
        return isinstance(error, PermissionDenied)
    return True


def version(session: Session) -> Flow[str]:
    return str((yield from call(session, "Maintenance.Status", {})).get("version", ""))


def compact(session: Session, revision: int) -> Flow[None]:
    validate_number("revision", revision)
    yield from call(session, "KV.Compact", {"revision": revision})
