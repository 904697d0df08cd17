"""Runs the requests of `client/membership.py` for a rebuild: with gRPC if possible, and with errors for the user.

Some endpoints have no gRPC: old releases, `--listen-client-http-urls`, and proxies for HTTP/1. And a user may be an
administrator only in v2. Then the same requests go over HTTP."""

from __future__ import annotations

import ssl
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from functools import partial
from typing import Any, NamedTuple, TypeVar

from cluster.members.json_form import read_members
from cluster.members.membership import Member
from etcdpy.client import membership, v3
from etcdpy.client.blocking.connections import Connections
from etcdpy.client.errors import EtcdError, PermissionDenied, Unavailable, UnknownOutcome
from etcdpy.client.flow import Flow
from etcdpy.client.http import Answer, Request
from etcdpy.client.session import Session
from etcdpy.client.tls import files_of
from etcdpy.recovery.save import PATH as SNAPSHOT_PATH

ANSWER_SECONDS = 15.0

Result = TypeVar("Result")


class ApiError(Exception):
    """No endpoint answered, or the cluster rejected the request. The text is one line for the user."""

    def __init__(self, message: str, *, may_lack_quorum: bool = False) -> None:
        super().__init__(message)
        self.may_lack_quorum = may_lack_quorum


class ClusterMembers(NamedTuple):
    cluster_id: int
    members: list[Member]


class _Session(Session):
    """Keeps the last response. The client's errors have only reasons in JSON, but a proxy gives plain text."""

    last: Answer | None = None

    def ask(self, request: Request, timeout: float | None = None) -> Flow[Answer]:
        self.last = None
        self.last = answer = yield from super().ask(request, timeout)
        return answer


class MembersApi:
    """Uses only the given endpoints: the cluster's list has the broken member, too."""

    def __init__(
        self, endpoints: Sequence[str], tls: ssl.SSLContext | None = None, user: tuple[str, str] | None = None
    ) -> None:
        """`user` is name and password. Raises ValueError for an invalid endpoint."""
        name, password = user or (None, None)
        self._session = _Session(endpoints, name, password, ANSWER_SECONDS, learns=False)
        self._endpoints = endpoints
        self._tls = tls

    def members(self) -> ClusterMembers:
        found = self._listing_v3() or self._run("list the members", membership.listing(self._session))
        return ClusterMembers(found.cluster_id, read_members(found.members))

    def is_etcd(self) -> bool:
        """etcdpy has a path for snapshots. Version 0.1 hasn't, but unlike Go's, its variables need a login, and lack
        the statistics of memory."""
        if self._get(SNAPSHOT_PATH).status != 404:
            return False
        answer = self._get("/debug/vars")
        shown = answer.json()
        return answer.status != 401 and not (isinstance(shown, dict) and "cmdline" in shown and "memstats" not in shown)

    def _get(self, path: str) -> Answer:
        return self._run("reach the cluster", self._session.ask(Request("GET", path)))

    def learners(self) -> set[int] | None:
        """The members that vote only after `member promote`. None without v3, because only it shows them."""
        try:
            found = self._listing_v3() or self._run(
                "list the learners", membership.listing_with_learners(self._session)
            )
        except ApiError:
            if self._session.last is not None and self._session.last.status == 404:
                return None
            raise
        return {member.id for member in read_members(found.members) if member.is_learner}

    def remove(self, member_id: int) -> None:
        """Removes the member, if it is still there."""
        try:
            self._change(f"remove member {member_id:x}", partial(membership.remove, member_id=f"{member_id:x}"))
        except ApiError:
            if any(member.id == member_id for member in self.members().members):
                raise

    def add(self, peer_urls: Sequence[str], *, is_learner: bool = False) -> Member:
        purpose = "add the learner" if is_learner else "add the member"
        add = partial(membership.add_learner if is_learner else membership.add, peer_urls=peer_urls)
        return read_members([self._change(purpose, add)])[0]

    def _listing_v3(self) -> membership.Listing | None:
        """It has all earlier changes, whichever member responds. None if gRPC doesn't work."""
        try:
            with self._client(ANSWER_SECONDS / 3) as etcd:
                return etcd.run(membership.listing_with_learners(etcd.session, linearizable=True))
        except EtcdError:
            return None

    def _change(self, purpose: str, change: Callable[[membership.AnySession], Flow[Result]]) -> Result:
        """Makes a change with gRPC, or else over HTTP. A read goes first, because an endpoint without gRPC may leave
        the outcome of a write unknown."""
        try:
            if self._listing_v3() is not None:
                with suppress(PermissionDenied), self._client(ANSWER_SECONDS) as etcd:
                    return etcd.run(change(etcd.session))
        except (Unavailable, UnknownOutcome) as error:
            raise ApiError(f"cannot {purpose}: {error}", may_lack_quorum=True) from None
        except EtcdError as error:
            raise ApiError(f"the cluster rejected the request to {purpose}: {error}") from None
        return self._run(purpose, change(self._session))

    def _client(self, timeout: float) -> v3.Client:
        name, password = self._session.login or (None, None)
        files: dict[str, Any] = files_of(self._tls) if self._tls else {}
        etcd = v3.Client(self._endpoints, username=name, password=password, timeout=timeout, discover=False, **files)
        etcd.session.waits = False
        return etcd

    def _run(self, purpose: str, flow: Flow[Result]) -> Result:
        with closing(Connections(self._session.credentials, self._tls)) as connections:
            try:
                return connections.run(flow)
            except EtcdError as error:
                last = self._session.last
                if last is None or last.status < 400:
                    raise ApiError(f"cannot {purpose}: {error}", may_lack_quorum=True) from None
                reason = error if isinstance(last.json(), dict) else last.text().strip().partition("\n")[0]
                message = f"the cluster rejected the request to {purpose}: {last.status} {reason}"
                raise ApiError(message, may_lack_quorum=last.status >= 500) from None
