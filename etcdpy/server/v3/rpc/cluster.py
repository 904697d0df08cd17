"""The service Cluster (etcd 3.5, v3rpc/member.go)."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from typing import Any, Final

from cluster.errors import ClusterError
from cluster.members.membership import (
    Member,
    MemberExists,
    MemberNotFound,
    MemberRemoved,
    MembershipError,
    PeerUrlExists,
    TooManyLearners,
)
from etcdpy.base.golang.url import UrlError, parse_urls
from etcdpy.base.protocol.kinds import Fields
from etcdpy.base.protocol.methods import Who
from etcdpy.server.v3.errors import (
    INVALID_MEMBER_URLS,
    LEARNER_NOT_READY,
    MEMBER_EXISTS,
    MEMBER_NOT_FOUND,
    NOT_A_LEARNER,
    PEER_URL_EXISTS,
    TOO_MANY_LEARNERS,
    ErrorKind,
    RequestError,
)
from etcdpy.server.v3.rpc.access import Access
from etcdpy.server.v3.rpc.call import Call
from etcdpy.server.v3.service import Service, as_request_error

_REFUSALS: Final[dict[type[MembershipError], ErrorKind]] = {
    PeerUrlExists: PEER_URL_EXISTS,
    TooManyLearners: TOO_MANY_LEARNERS,
    MemberExists: MEMBER_EXISTS,
    MemberRemoved: MEMBER_NOT_FOUND,
    MemberNotFound: MEMBER_NOT_FOUND,
}


class Members:
    def __init__(self, service: Service, access: Access, max_learners: int) -> None:
        self._max_learners = max_learners
        self._adding = asyncio.Lock()
        self._service = service
        self._access = access

    async def add(self, request: Fields, call: Call) -> Fields:
        """With `isLearner`, the new member votes only after `promote`."""
        cluster, urls, stays_learner = self._service.cluster, self._urls(request), request.get("isLearner", False)
        self._access.authorize(Who.ROOT, call)  # after the URLs, as in etcd
        if any(url in member.peer_urls for member in cluster.members for url in urls):
            raise RequestError(PEER_URL_EXISTS)
        async with self._adding:  # raft drops a change while another one is under way
            adding = cluster.add_member(urls, stays_learner=stays_learner, max_learners=self._max_learners)
            added = await self._changed(adding)
        return {**self._answer(), "member": _fields(added)}

    async def remove(self, request: Fields, call: Call) -> Fields:
        await self._changed(self._service.cluster.remove_member(request.get("ID", 0)))
        return self._answer()

    async def update(self, request: Fields, call: Call) -> Fields:
        await self._changed(self._service.cluster.update_member(request.get("ID", 0), self._urls(request)))
        return self._answer()

    async def promote(self, request: Fields, call: Call) -> Fields:
        member = self._service.cluster.node.membership.get(request.get("ID", 0))
        if member is None:
            raise RequestError(MEMBER_NOT_FOUND)
        if not member.stays_learner:
            raise RequestError(NOT_A_LEARNER)
        if not self._service.cluster.has_caught_up(member):
            raise RequestError(LEARNER_NOT_READY)
        await self._changed(self._service.cluster.promote_member(member))
        return self._answer()

    def _urls(self, request: Fields) -> list[str]:
        present = [url for member in self._service.cluster.members for url in member.peer_urls]
        try:
            return sorted(map(str, parse_urls(request.get("peerURLs", []), beside=present)))
        except UrlError:
            raise RequestError(INVALID_MEMBER_URLS) from None

    async def list(self, request: Fields, call: Call) -> Fields:
        return self._answer()

    def _answer(self) -> Fields:
        members = self._service.cluster.node.membership.members
        return {"header": self._service.header_without_revision(), "members": [_fields(member) for member in members]}

    async def _changed(self, change: Awaitable[Any]) -> Any:
        try:
            return await change
        except MembershipError as refusal:
            raise RequestError(_REFUSALS[type(refusal)]) from None
        except ClusterError as failure:
            raise as_request_error(failure) from None


def _fields(member: Member) -> Fields:
    return {
        "ID": member.id,
        "name": member.name,
        "peerURLs": member.peer_urls,
        "clientURLs": member.client_urls,
        "isLearner": member.stays_learner,
    }
