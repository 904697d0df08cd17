"""Lists and changes the members: the one wrapper of that API, for `etcdpyctl`, a rebuild and the agent.

The functions take the session of either client. That of v3 uses gRPC. That of v2 uses the v2 API, or the v3 gateway if
the store has no v2 API, or for what only v3 can do.

A member is a dictionary in the form of `/v2/members`: `id` (hexadecimal), `name`, `peerURLs` and `clientURLs`."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, NamedTuple, TypeAlias

from etcdpy.client import gateway
from etcdpy.client.errors import EtcdError, NoV2Api, Unavailable, from_body
from etcdpy.client.flow import Flow
from etcdpy.client.http import JSON, Answer, Request
from etcdpy.client.session import Session

if TYPE_CHECKING:
    from etcdpy.client.v3.session import Session as GrpcSession

Fields: TypeAlias = dict[str, Any]
AnySession: TypeAlias = "Session | GrpcSession"


class Listing(NamedTuple):
    cluster_id: int
    members: list[Fields]


def listing(session: AnySession) -> Flow[Listing]:
    if answer := (yield from _ask_v2(session, "GET", "")):
        return Listing(int(answer.cluster_id, 16), _body(answer)["members"])
    return (yield from listing_with_learners(session))


def listing_with_learners(session: AnySession, *, linearizable: bool = False) -> Flow[Listing]:
    """Lists the members with v3, which alone shows `isLearner`."""
    response = yield from _call_v3(session, "List", {"linearizable": True} if linearizable else {})
    return Listing(int(response["header"]["cluster_id"]), [*map(in_v2_form, response.get("members", ()))])


def leader(session: Session) -> Flow[Fields]:
    """Raises Unavailable if there is none."""
    if answer := (yield from _ask_v2(session, "GET", "/leader")):
        return _body(answer)
    status = yield from gateway.call(session, "maintenance/status", {}, read_only=True)
    for member in (yield from listing(session)).members:
        if int(member["id"], 16) == int(status.get("leader", 0)):
            return member
    raise Unavailable("the cluster has no leader", reasons={})


def add(session: AnySession, peer_urls: Sequence[str]) -> Flow[Fields]:
    """Returns the new member."""
    fields = {"peerURLs": [*peer_urls]}
    if answer := (yield from _ask_v2(session, "POST", "", fields)):
        return _body(answer)
    return in_v2_form((yield from _call_v3(session, "Add", fields))["member"])


def add_learner(session: AnySession, peer_urls: Sequence[str]) -> Flow[Fields]:
    return in_v2_form((yield from _call_v3(session, "Add", {"peerURLs": [*peer_urls], "isLearner": True}))["member"])


def promote(session: AnySession, member_id: str) -> Flow[None]:
    yield from _call_v3(session, "Promote", {"ID": _number(member_id)})


def remove(session: AnySession, member_id: str) -> Flow[None]:
    if not (yield from _ask_v2(session, "DELETE", f"/{member_id}")):
        yield from _call_v3(session, "Remove", {"ID": _number(member_id)})


def update(session: AnySession, member_id: str, peer_urls: Sequence[str]) -> Flow[None]:
    fields = {"peerURLs": [*peer_urls]}
    if not (yield from _ask_v2(session, "PUT", f"/{member_id}", fields)):
        yield from _call_v3(session, "Update", {"ID": _number(member_id), **fields})


def _call_v3(session: AnySession, verb: str, fields: Fields) -> Flow[Fields]:
    if isinstance(session, Session):
        in_json = {name: str(value) if name == "ID" else value for name, value in fields.items()}
        return gateway.call(session, f"cluster/member/{verb.lower()}", in_json, read_only=verb == "List")
    from etcdpy.client.v3.cluster import call  # the client for v2 starts faster without it

    return call(session, f"Cluster.Member{verb}", fields)


def _ask_v2(session: AnySession, method: str, suffix: str, fields: Fields | None = None) -> Flow[Answer | None]:
    """Asks `/v2/members`. Returns None if the session or the store has no v2 API."""
    if not isinstance(session, Session):
        return None
    content = () if fields is None else (json.dumps(fields), JSON)
    try:
        answer = yield from session.ask(Request(method, f"/v2/members{suffix}", *content))
        if answer.status >= 400 or not answer.cluster_id:
            raise from_body(answer.status, answer.json())
    except NoV2Api:
        return None
    return answer


def _body(answer: Answer) -> Fields:
    body = answer.json()
    if not isinstance(body, dict):
        raise from_body(answer.status, body)
    return body


def in_v2_form(member: Fields) -> Fields:
    """v3 leaves out empty fields."""
    others = {name: value for name, value in member.items() if name != "ID"}
    return {"id": f"{int(member['ID']):x}", "name": "", "peerURLs": [], "clientURLs": [], **others}


def _number(member_id: str) -> int:
    try:
        return int(member_id, 16)
    except ValueError:
        raise EtcdError(f"No such member: {member_id}") from None
