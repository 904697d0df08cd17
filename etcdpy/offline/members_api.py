"""Lists, adds and removes a cluster's members for a rebuild. The client uses v3 if the cluster has no v2 API."""

from __future__ import annotations

import ssl
from collections.abc import Sequence
from contextlib import closing
from typing import NamedTuple, TypeVar

from cluster.members.json_form import read_members
from cluster.members.membership import Member
from etcdpy.client import membership
from etcdpy.client.blocking.connections import Connections
from etcdpy.client.errors import EtcdError
from etcdpy.client.flow import Flow
from etcdpy.client.gateway import call
from etcdpy.client.http import Answer, Request
from etcdpy.client.session import Session
from etcdpy.offline.save import PATH as SNAPSHOT_PATH

ANSWER_SECONDS = 15.0

Result = TypeVar("Result")


class ApiError(Exception):
    """No endpoint answered, or the cluster rejected the request. The text is one line for the user."""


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
        self._tls = tls

    def members(self) -> ClusterMembers:
        found = self._run("list the members", membership.listing(self._session))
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
        """The members that vote only after `member promote`. Only v3 shows them: None without its gateway."""
        try:
            found = self._run("list the learners", call(self._session, "cluster/member/list", {}, read_only=True))
        except ApiError:
            if self._session.last is not None and self._session.last.status == 404:
                return None
            raise
        return {int(member["ID"]) for member in found["members"] if member.get("isLearner")}

    def remove(self, member_id: int) -> None:
        """Removes the member, if it is still there."""
        try:
            self._run(f"remove member {member_id:x}", membership.remove(self._session, f"{member_id:x}"))
        except ApiError:
            if any(member.id == member_id for member in self.members().members):
                raise

    def add(self, peer_urls: Sequence[str], *, is_learner: bool = False) -> Member:
        if is_learner:
            fields = {"peerURLs": [*peer_urls], "isLearner": True}
            added = self._run("add the learner", call(self._session, "cluster/member/add", fields))["member"]
            return Member(int(added["ID"]), "", tuple(added["peerURLs"]))
        return read_members([self._run("add the member", membership.add(self._session, peer_urls))])[0]

    def _run(self, purpose: str, flow: Flow[Result]) -> Result:
        with closing(Connections(self._session.credentials, self._tls)) as connections:
            try:
                return connections.run(flow)
            except EtcdError as error:
                last = self._session.last
                if last is None or last.status < 400:
                    raise ApiError(f"cannot {purpose}: {error}") from None
                reason = error if isinstance(last.json(), dict) else last.text().strip().partition("\n")[0]
                raise ApiError(f"the cluster rejected the request to {purpose}: {last.status} {reason}") from None
