"""Lists and changes the members: with the v2 API, or with the v3 gateway if the store has no v2 API.

A member is a dictionary in the form of `/v2/members`: `id` (hexadecimal), `name`, `peerURLs` and `clientURLs`."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any, NamedTuple, TypeAlias

from etcdpy.client.errors import EtcdError, NoV2Api, Unavailable, from_body
from etcdpy.client.flow import Flow
from etcdpy.client.gateway import call
from etcdpy.client.http import JSON, Answer, Request
from etcdpy.client.session import Session

Fields: TypeAlias = dict[str, Any]


class Listing(NamedTuple):
    cluster_id: int
    members: list[Fields]

    @classmethod
    def from_v3(cls, response: Fields) -> Listing:
        return cls(int(response["header"]["cluster_id"]), [*map(in_v2_form, response["members"])])


def listing(session: Session) -> Flow[Listing]:
    try:
        answer = yield from _ask(session, "GET", "")
    except NoV2Api:
        return (yield from listing_with_learners(session))
    return Listing(int(answer.cluster_id, 16), _body(answer)["members"])


def listing_with_learners(session: Session) -> Flow[Listing]:
    """Only the gateway shows `isLearner`."""
    return Listing.from_v3((yield from call(session, "cluster/member/list", {}, read_only=True)))


def leader(session: Session) -> Flow[Fields]:
    """Raises Unavailable if there is none."""
    try:
        return _body((yield from _ask(session, "GET", "/leader")))
    except NoV2Api:
        status = yield from call(session, "maintenance/status", {}, read_only=True)
    for member in (yield from listing(session)).members:
        if int(member["id"], 16) == int(status.get("leader", 0)):
            return member
    raise Unavailable("the cluster has no leader", reasons={})


def add(session: Session, peer_urls: Sequence[str]) -> Flow[Fields]:
    """Returns the new member."""
    fields = {"peerURLs": [*peer_urls]}
    try:
        return _body((yield from _ask(session, "POST", "", fields)))
    except NoV2Api:
        return in_v2_form((yield from call(session, "cluster/member/add", fields))["member"])


def add_learner(session: Session, peer_urls: Sequence[str]) -> Flow[Fields]:
    """Only the gateway can do this."""
    added = yield from call(session, "cluster/member/add", {"peerURLs": [*peer_urls], "isLearner": True})
    return in_v2_form(added["member"])


def remove(session: Session, member_id: str) -> Flow[None]:
    try:
        yield from _ask(session, "DELETE", f"/{member_id}")
    except NoV2Api:
        yield from call(session, "cluster/member/remove", {"ID": _decimal(member_id)})


def update(session: Session, member_id: str, peer_urls: Sequence[str]) -> Flow[None]:
    fields = {"peerURLs": [*peer_urls]}
    try:
        yield from _ask(session, "PUT", f"/{member_id}", fields)
    except NoV2Api:
        yield from call(session, "cluster/member/update", {"ID": _decimal(member_id), **fields})


def _ask(session: Session, method: str, suffix: str, fields: Fields | None = None) -> Flow[Answer]:
    content = () if fields is None else (json.dumps(fields), JSON)
    answer = yield from session.ask(Request(method, f"/v2/members{suffix}", *content))
    if answer.status >= 400 or not answer.cluster_id:
        raise from_body(answer.status, answer.json())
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


def _decimal(member_id: str) -> str:
    try:
        return str(int(member_id, 16))
    except ValueError:
        raise EtcdError(f"No such member: {member_id}") from None
