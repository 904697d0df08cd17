"""The port on which a host with a member serves the other agents.

| call | who may make it | it gets |
|---|---|---|
| `hello` | anybody | the authority's certificate, and the time. A host also learns who this agent is |
| `check`, `join` | the owner of a token | a client certificate; with a token for a member, also the authority's key |
| `hosts`, `renew`, `leave` | a host, by its certificate | the hosts; the same certificate for longer; its own removal |
| `probe` | a host | which members' peer ports this host reaches |
| `add_app`, `renew_app`, `apps` | a host | a certificate for an application on that host; the applications |
| `exchange` | a host with a member | the roster |
"""

from __future__ import annotations

import asyncio
import logging
import socket
import ssl
from collections.abc import Iterable
from time import monotonic
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec

from etcdpy.agent import presence
from etcdpy.agent.addresses import AGENT_PORT, parse_address
from etcdpy.agent.applications.issuer import UPGRADE_FIRST, AppIssuer
from etcdpy.agent.applications.users import Users
from etcdpy.agent.directory import Directory, State
from etcdpy.agent.errors import REMOVED, AgentError, Removed
from etcdpy.agent.member import firewalls
from etcdpy.agent.protocol import calls, versions, wire
from etcdpy.agent.protocol.wire import Message
from etcdpy.agent.store import Store
from etcdpy.agent.trust import credentials
from etcdpy.agent.trust.entries import from_row, to_row
from etcdpy.agent.trust.roster import Roster, member_addresses, parse_name
from etcdpy.agent.trust.tokens import Token, verify_token
from etcdpy.base.moved import logger_name
from etcdpy.base.pki.certificates import KeyPair, describe
from etcdpy.registry.dns.address import Address

log = logging.getLogger(logger_name(__name__))

NO_GENERATION: Final = -1
MOST_PROBES: Final = 16


class AgentPort:
    def __init__(self, directory: Directory, state: State, authority: KeyPair, roster: Roster, store: Store) -> None:
        self._directory = directory
        self._state = state
        self._authority = authority
        self._roster = roster
        self._store = store
        self._id = credentials.own_id(directory)
        self._started_at = monotonic()
        self._arbiter = presence.Arbiter(directory, roster, store)
        self.users = Users(store, roster)
        self.apps = AppIssuer(directory, state, authority, roster, store, self.users, self.exchange)
        self.older_run: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        """Gets the address of a machine that has run with this host's key for longer."""
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._tls.minimum_version = ssl.TLSVersion.TLSv1_3
        self._tls.num_tickets = 0
        self._tls.verify_mode = ssl.CERT_OPTIONAL
        self._tls.load_verify_locations(directory.authority.certificate)
        self.load_certificate()

    @property
    def age(self) -> float:
        return monotonic() - self._started_at

    @property
    def others(self) -> set[str]:
        return member_addresses(self._state, self._roster.hosts)

    def load_certificate(self) -> None:
        """For all later connections."""
        self._tls.load_cert_chain(*self._directory.server)

    async def serve(self) -> None:
        """Never ends."""
        address = Address(self._state.local, AGENT_PORT)
        with socket.create_server(address, family=address.family) as listening:
            await wire.Server(self.respond, self._tls, self._has_member).serve(listening)

    def _has_member(self, address: str) -> bool:
        return address in (*self._state.voters, *self._state.learners)

    async def exchange(self, others: Iterable[str] | None = None) -> list[str]:
        """Exchanges the roster, by default with all other hosts that have a member. Returns those that are up."""
        request = {"call": "exchange", "hosts": [*map(to_row, self._roster.entries)]}
        responses = await calls.ask_all(self._directory, self.others if others is None else others, request)
        self._roster.merge(host for response in responses.values() for host in map(from_row, response["hosts"]))
        return [*responses]

    async def respond(self, request: Message, caller: x509.Certificate | None) -> Message:
        request = versions.adapt_incoming_request(request["call"], request)
        match request["call"]:
            case "hello":
                authority = credentials.text_of(self._authority.certificate)
                public = {"protocol": versions.CURRENT, "authority": authority, "time": credentials.now().timestamp()}
                return public | (self._greet(request, caller) if caller and _is_host(caller) else {})
            case "check":
                await self._validate(request)
                return {"has_member": any(one.name == request["name"] for one in await self._store.members())}
            case "join":
                return await self._join(request)
        if caller is None or not _is_host(caller):
            raise AgentError("this call needs the certificate of a host")
        return await self._respond_to_host(request, caller)

    def _greet(self, request: Message, caller: x509.Certificate) -> Message:
        id = credentials.host_id(caller.public_key())
        is_elsewhere = id == self._id and request.get("address", self._state.address) != self._state.address
        if is_elsewhere and request["age"] > self.age and not self.older_run.done():
            self.older_run.set_result(parse_address(request["address"]))
        return {
            "host": self._id,
            "address": self._state.address,
            "age": self.age,
            "removed": self._roster.is_removed(id),
        }

    async def _respond_to_host(self, request: Message, caller: x509.Certificate) -> Message:
        key, common_name = caller.public_key(), describe(caller).common_name
        id = credentials.host_id(key)
        assert isinstance(key, ec.EllipticCurvePublicKey)
        if self._roster.is_removed(id):
            raise Removed(REMOVED)
        if not self._roster.name_of(id) and common_name != credentials.ROOT:
            # The roster was lost. A host without an entry could renew for ever, and `remove` would not find it.
            self._roster.record(id, common_name.removeprefix(credentials.PLAIN_PREFIX), "")
        match request["call"], common_name == credentials.ROOT:
            case "hosts", has_member:
                await self._record_address(id, request, has_member=has_member)
                return {"hosts": self._roster.present, **self._members()}
            case "add_app" | "renew_app" | "apps", _:
                return await self.apps.respond(request, id, common_name)
            case "probe", _:
                known = {host.address for host in self._roster.present if host.address} & {*request["addresses"]}
                return {"reaches": await firewalls.probe(self._state, sorted(known)[:MOST_PROBES])}
            case "renew", False:
                renewed = credentials.certify(self._authority, common_name, key, caller)
                return {"certificate": credentials.text_of(renewed)}
            case "leave", _:
                self._roster.remove(id)
                await self.exchange()
                return {}
            case "exchange", True:
                self._roster.merge(map(from_row, request["hosts"]))
                return {"hosts": [*map(to_row, self._roster.entries)]}
        raise AgentError("this host may not make this call")

    async def _record_address(self, id: str, request: Message, *, has_member: bool) -> None:
        """`status` claims nothing."""
        address = parse_address(request["address"])
        if request.get("claims"):
            await self._arbiter.grant(id, address, has_member=has_member, is_starting=bool(request["is_starting"]))
        elif request["protocol"] < versions.ADDRESS_CLAIMS and (name := self._roster.name_of(id)):
            self._roster.record(id, name, address)

    def _members(self) -> Message:
        return {"voters": self._state.voters, "learners": self._state.learners}

    async def _validate(self, request: Message) -> tuple[Token, ec.EllipticCurvePublicKey]:
        """It changes nothing, and tells nothing about the hosts before it has accepted the token."""
        token = Token.parse(request["token"])
        generation = await self._store.generation() or NO_GENERATION
        verify_token(token, self._authority, generation, credentials.now().timestamp())
        name, address = parse_name(request["name"]), parse_address(request["address"])
        key = credentials.key_in_request(request["key"])
        if self._roster.is_removed(id := credentials.host_id(key)):
            raise Removed(REMOVED)
        self._roster.refuse_second_name(id, name)
        self._roster.refuse_taken(id, name)
        if not token.is_for_member:  # whoever has filled the roster must not keep a member from being replaced
            self._roster.refuse_if_full(id)
            if not self._roster.get(id):
                await self._refuse_administrator(name)
        elif request["protocol"] < versions.APPLICATIONS and any(not one.is_removed for one in self._roster.grants):
            raise AgentError(UPGRADE_FIRST)
        for member in await self._store.members() if token.is_for_member else ():
            if member.name not in ("", name) and member.address == address:
                raise AgentError(
                    f"the member {member.name} has the address {address}. Choose another --address, or, if it is"
                    f" gone for good, run `etcdpyctl agent remove {member.name}` on a host with a member"
                )
        return token, key

    async def _refuse_administrator(self, name: str) -> None:
        """A host chooses its name, and so its user. An operator may prepare that user, but a plain token must give no
        more than all keys."""
        if await self.users.is_administrator(user := credentials.client_name(name, has_member=False)):
            raise AgentError(
                f"the user {user} has the role root, which a plain token doesn't give. Choose another --name, or revoke"
                " the role until this host has joined"
            )

    async def _join(self, request: Message) -> Message:
        """A repeated call has the same result. The new host adds its member itself."""
        await self._validate(request)  # a stranger must not get to hold the lock
        async with self._store.joining():
            up = await self.exchange()
            token, key = await self._validate(request)
            name, address = request["name"], parse_address(request["address"])
            self._roster.record(credentials.host_id(key), name, address)
            if self._state.is_address_provisional:
                self._state.is_address_provisional = False
                self._directory.save(self._state)
            await self.exchange(up)
        await self.users.reconcile_after_join()
        log.info("%s at %s has joined, %s a member", name, address, "with" if token.is_for_member else "without")
        common_name = credentials.client_name(name, has_member=token.is_for_member)
        response = {
            "authority": credentials.text_of(self._authority.certificate),
            "certificate": credentials.text_of(credentials.certify(self._authority, common_name, key)),
            **self._members(),
        }
        if token.is_for_member:
            response |= {
                "authority_key": credentials.text_of_key(self._authority.key),
                "hosts": [*map(to_row, self._roster.entries)],
            }
        return response


def _is_host(certificate: x509.Certificate) -> bool:
    """Not an application's certificate, and none from `etcdpyctl pki issue`."""
    key, name = certificate.public_key(), describe(certificate).common_name
    return (
        (name == credentials.ROOT or name.startswith(credentials.PLAIN_PREFIX))
        and isinstance(key, ec.EllipticCurvePublicKey)
        and certificate.serial_number in credentials.serial_numbers(credentials.host_id(key))
    )
