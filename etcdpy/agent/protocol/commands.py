"""The requests and responses between `etcdpyctl agent` and the agent on its host, over the control socket.

After a package upgrade, the command is newer than the running agent. So the rules of `messages.py` apply here too."""

from __future__ import annotations

from dataclasses import dataclass

from etcdpy.agent.protocol import versions
from etcdpy.agent.protocol.dispatch import Request, Response
from etcdpy.agent.protocol.messages import Application, AppName


@dataclass(frozen=True)
class Readiness(Response):
    is_ready: bool
    """Whether startup has completed. It stays true during a later outage."""
    staleness: str = ""
    """A note for `status` while DNS serves stale entries. Without a quorum, the agent's report can't carry it."""
    protocol: int = versions.CURRENT


@dataclass(frozen=True)
class GetReadiness(Request[Readiness], call="ready"):
    pass


@dataclass(frozen=True)
class Done(Response):
    text: str
    """A line for the user."""


@dataclass(frozen=True)
class LeaveCluster(Request[Done], call="leave"):
    force: bool


@dataclass(frozen=True)
class RemoveHost(Request[Done], call="remove"):
    name: str
    force: bool


@dataclass(frozen=True)
class AppAdded(Response):
    notes: list[str]


@dataclass(frozen=True)
class AddApp(Request[AppAdded], Application, call="add_app"):
    pass


@dataclass(frozen=True)
class RemoveApp(Request[Done], call="remove_app"):
    name: AppName
