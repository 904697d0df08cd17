"""Protocol versions, and everything that adapts to older agents.

During a rolling upgrade, agents of different releases call each other. An agent states its protocol version in its
response to `hello`, and in the requests whose handling depends on it. Releases before 0.8.0 state none, so this module
infers it. All other code only compares versions, as in `greeting.protocol >= APPLICATIONS`.

Receivers ignore unknown fields. Raise `CURRENT` for a new call, or for a field that must not be ignored.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from etcdpy.agent.protocol.wire import Message
from etcdpy.agent.trust.credentials import is_peer_name

OLDEST: Final = 1
"""Release 0.6.0."""
_RELEASE_0_7: Final = 2
_RELEASE_0_8: Final = 3
CURRENT: Final = _RELEASE_0_8

APPLICATIONS: Final = _RELEASE_0_7
"""An older agent would treat an application as a host."""
ADDRESS_CLAIMS: Final = _RELEASE_0_7
"""An older agent grants every claim, and looks for a running copy of itself before it moves."""
PEER_NAMES: Final = _RELEASE_0_7
"""An older agent's member needs IP addresses in peer URLs."""
PROBES: Final = _RELEASE_0_7
EXTENDED_RIGHTS: Final = _RELEASE_0_8
"""An older agent can neither grant nor revoke rights other than one prefix."""
RESTRICTED_ENTRIES: Final = _RELEASE_0_8
"""An older agent's DNS server and catalog would let an application's entry capture other services."""
EPOCHS: Final = _RELEASE_0_8
"""An older agent keeps running its member after a restore on another host."""

_REQUEST_FIELD_OF_0_7: Final = {"check": "knows_apps", "join": "knows_apps", "hosts": "claims"}


def adapt_outgoing_request(call: str, request: Message) -> Message:
    """Add the fields that 0.7.0 needs. Without `knows_apps`, it would take this agent for 0.6.0. Without `prefix`, it
    refuses the request, which is better than granting only some of the rights."""
    if call == "add_app" and len(request["prefixes"]) == 1 and not (request["discover"] or request["services"]):
        return {**request, "prefix": request["prefixes"][0]}
    return {**request, "knows_apps": True} if call in ("check", "join") else request


def adapt_incoming_request(call: str, request: Message) -> Message:
    if call == "add_app" and "prefix" in request:
        return {"prefixes": [request["prefix"]], **request}
    if field := _REQUEST_FIELD_OF_0_7.get(call):
        return _with_protocol(request, field)
    return request


def adapt_response(call: str, response: Message) -> Message:
    if call == "hello":
        return _with_protocol(response, "host")
    if call == "ready":
        return {"protocol": _RELEASE_0_7, **response}
    if call == "check":  # 0.6.0 doesn't say, and "no" would make the caller set its data aside
        return {"has_member": True, **response}
    return response


def _with_protocol(message: Message, field_of_0_7: str) -> Message:
    return {"protocol": _RELEASE_0_7 if field_of_0_7 in message else OLDEST, **message}


def implied_by_release(release: str) -> int:
    """A lower bound for an agent that can't be called, from the release in its report. That may be empty."""
    return {"": OLDEST, "0.6.0": OLDEST, "0.7.0": _RELEASE_0_7}.get(release, _RELEASE_0_8)


def implied_by_peer_hosts(peer_hosts: Iterable[str]) -> int:
    """A lower bound for all server hosts, even those that are down: peer names are used only once all support them."""
    return PEER_NAMES if any(map(is_peer_name, peer_hosts)) else OLDEST
