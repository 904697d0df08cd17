"""The requests and responses between agents. `server_host/agent_port.py` says who may make which call.

Field names are the wire format, so they never change, and a new field needs a default."""

from __future__ import annotations

from dataclasses import KW_ONLY, dataclass, field
from typing import Annotated, TypeAlias

from cryptography import x509

from etcdpy.agent.addresses import parse_address
from etcdpy.agent.protocol import versions
from etcdpy.agent.protocol.dispatch import Request, Response
from etcdpy.agent.trust import credentials
from etcdpy.agent.trust.entries import Entry
from etcdpy.agent.trust.grants import Rights, parse_app_name, parse_prefix, parse_service
from etcdpy.agent.trust.roster import parse_name


def _verified_signing_request(text: str) -> str:
    credentials.key_in_request(text)
    return text


IpAddress: TypeAlias = Annotated[str, parse_address]
SigningRequest: TypeAlias = Annotated[str, _verified_signing_request]
AppName: TypeAlias = Annotated[str, parse_app_name]
Prefix: TypeAlias = Annotated[str, parse_prefix]
Service: TypeAlias = Annotated[str, parse_service]

# Joining


@dataclass(frozen=True)
class Greeting(Response):
    authority: x509.Certificate
    time: float
    protocol: int
    host: str | None = None
    """The responder's id. Only a host is told this field and the following ones."""
    address: str | None = None
    age: float = 0.0
    """The responder's uptime in seconds."""
    removed: bool = False
    """Whether the caller was removed."""
    epoch: int = 0
    voters: list[IpAddress] = field(default_factory=list)


@dataclass(frozen=True)
class Hello(Request[Greeting], call="hello"):
    """With the caller's address and uptime, two copies of a host find out which one must stop. With its epoch, a
    server host finds a restored cluster."""

    address: IpAddress | None = None
    age: float | None = None
    epoch: int | None = None


@dataclass(frozen=True)
class Candidate:
    """The fields of `Check` and `Join`."""

    token: str = field(repr=False)
    name: Annotated[str, parse_name]
    address: IpAddress
    key: SigningRequest
    protocol: int = versions.CURRENT


@dataclass(frozen=True)
class Checked(Response):
    has_member: bool
    """Whether the cluster lists a member with the candidate's name."""
    epoch: int = 0


@dataclass(frozen=True)
class Check(Request[Checked], Candidate, call="check"):
    """A dry run of `Join`."""


@dataclass(frozen=True)
class Joined(Response):
    authority: x509.Certificate
    certificate: x509.Certificate
    voters: list[str]
    learners: list[str]
    authority_key: str | None = field(default=None, repr=False)
    """The CA key and the roster are sent only for a member token."""
    hosts: list[Entry] | None = None
    epoch: int = 0


@dataclass(frozen=True)
class Join(Request[Joined], Candidate, call="join"):
    """Add the caller to the roster, and issue its client certificate. Idempotent."""


# Hosts


@dataclass(frozen=True)
class HostList(Response):
    hosts: list[Entry]
    voters: list[str]
    learners: list[str]


@dataclass(frozen=True)
class ListHosts(Request[HostList], call="hosts"):
    """List the present hosts. With `claims`, first claim the address for the caller (`presence.py`)."""

    address: IpAddress
    claims: bool = False
    is_starting: bool = False
    protocol: int = versions.CURRENT


@dataclass(frozen=True)
class Renewed(Response):
    certificate: x509.Certificate


@dataclass(frozen=True)
class Renew(Request[Renewed], call="renew"):
    """Extend the certificate that the caller has presented."""


@dataclass(frozen=True)
class Leave(Request[Response], call="leave"):
    """Remove the caller from the roster."""


@dataclass(frozen=True)
class Probed(Response):
    reaches: dict[str, bool]


@dataclass(frozen=True)
class Probe(Request[Probed], call="probe"):
    """Try to connect to the peer port of these hosts."""

    addresses: list[str]


@dataclass(frozen=True)
class Exchanged(Response):
    hosts: list[Entry]


@dataclass(frozen=True)
class Exchange(Request[Exchanged], call="exchange"):
    """Merge the caller's roster, and return the result."""

    hosts: list[Entry]


# Applications


@dataclass(frozen=True)
class AppIssued(Response):
    certificate: x509.Certificate
    notes: list[str]


@dataclass(frozen=True)
class Application:
    """The arguments of `app add`."""

    name: AppName
    prefixes: list[Prefix]
    is_read_only: bool
    _: KW_ONLY
    discover: bool = False
    services: list[Service] = field(default_factory=list)

    @property
    def rights(self) -> Rights:
        return Rights.of(self.prefixes, self.is_read_only, self.discover, self.services)


@dataclass(frozen=True)
class IssueApp(Request[AppIssued], Application, call="add_app"):
    """Grant rights to an application on the caller's host. Idempotent."""

    key: SigningRequest


@dataclass(frozen=True)
class RenewApp(Request[Renewed], call="renew_app"):
    certificate: x509.Certificate


@dataclass(frozen=True)
class AppList(Response):
    apps: list[list[str]]
    """Rows of name, prefix, access and host name."""
    removed_ids: list[str]
    """The removed grants of the caller's host."""


@dataclass(frozen=True)
class ListApps(Request[AppList], call="apps"):
    """List the applications of all hosts. The control socket also serves this call."""
