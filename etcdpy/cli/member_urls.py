"""Where a command that asks each member finds them.

These are the advertised URLs, as in etcdctl. But behind a mapped port, `localhost` leads to nothing or to another
store. So a member that advertises only such URLs is asked at the endpoint that the user gave for it. Other members are
not, because an endpoint may be a load balancer."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from etcdpy.cli.clients import v3_client_of
from etcdpy.cli.etcdctl.connection import Target
from etcdpy.client.discovery import is_among, is_local, valid_endpoints
from etcdpy.client.errors import EtcdError

IDENTIFY_SECONDS: Final = 2.0


class MemberUrls:
    def __init__(self, target: Target) -> None:
        self._target = target._replace(timeout=min(target.timeout, IDENTIFY_SECONDS))
        self._ids: dict[str, str] = {}
        """Of the member that was last seen behind each endpoint. It stays there while it is down."""

    def choose(self, advertised: Sequence[tuple[str, Sequence[str]]]) -> list[Sequence[str]]:
        """Takes the id and the advertised URLs of each member. Returns the URLs to use, in the same order."""
        chosen, given = {}, valid_endpoints(self._target.endpoints)
        members = {member: valid_endpoints(urls) for member, urls in advertised}
        local = {
            member
            for member, urls in members.items()
            if urls and all(is_local(url) and not is_among(url, given) for url in urls)
        }
        for endpoint in given:
            if local and not any(is_among(endpoint, urls) for urls in members.values()):
                member = self._identify(endpoint.url)
                if member in local:
                    chosen[member] = [endpoint.url]
        return [chosen.get(member, urls) for member, urls in advertised]

    def _identify(self, url: str) -> str:
        with suppress(EtcdError), v3_client_of(self._target._replace(endpoints=(url,))) as etcd:
            self._ids[url] = f"{etcd.call('Cluster.MemberList').get('header', {}).get('member_id', 0):x}"
        return self._ids.get(url, "")
