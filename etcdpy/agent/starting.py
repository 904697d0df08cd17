"""From a command line and a directory to a host that is in a cluster.

The same command line must work for the first start, after a crash at any point, and years later, when its token has
expired. So the directory decides, and `--init` and the token matter only if it lacks something. All that can be wrong
is found out before the first write.
"""

from __future__ import annotations

import logging
import os
import socket
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final, NamedTuple

from cryptography.hazmat.primitives.asymmetric import ec

from etcdpy.agent import addresses, epochs, presence
from etcdpy.agent.addresses import Port
from etcdpy.agent.backup import identity
from etcdpy.agent.directory import Directory, Role, State, replace_file
from etcdpy.agent.errors import AgentError, Duplicate, InvalidMessage, Removed, Superseded, Unreachable
from etcdpy.agent.problems import best_effort
from etcdpy.agent.protocol import calls, messages, versions
from etcdpy.agent.store import Store
from etcdpy.agent.trust import credentials
from etcdpy.agent.trust.credentials import why_unusable
from etcdpy.agent.trust.entries import Host, read_hosts, write_entries
from etcdpy.agent.trust.roster import member_addresses, parse_name
from etcdpy.agent.trust.tokens import GET_ANOTHER, Token
from etcdpy.base.names import aio
from etcdpy.base.names.resolver import DnsError
from etcdpy.base.pki.files import read_certificate, read_pair

log = logging.getLogger(__name__)

JOIN_SECONDS: Final = 60.0
NAME_SECONDS: Final = 25.0
"""Enough for a look-up that begins with dead name servers."""
JOIN_AGAIN: Final = f"{GET_ANOTHER}, and start this one with --join and the new token"


class Options(NamedTuple):
    """The flags of `run`."""

    init: bool = False
    join: str | None = None
    token: Token | None = None
    name: str | None = None
    address: str | None = None
    image_names: bool | None = None
    """With None, the directory decides."""
    advertise_address: str | None = None
    network: str | None = None
    backup_dir: Path | None = None


async def start(directory: Directory, options: Options, ports_at: Callable[[str], Sequence[Port]]) -> State:
    """`ports_at` gives the ports that the caller needs on a host with this address. Raises AgentError."""
    state = await _enter(directory, options, ports_at)
    _note_starter(directory, options)
    if options.image_names not in (None, state.has_image_names):
        directory.save(state := replace(state, has_image_names=bool(options.image_names)))
    if state.has_image_names and not options.image_names:
        log.warning(
            "containers are also found by the names of their images, as in version 0.6.0, so unrelated ones can share a"
            " name. To end that, start this agent once with --no-image-names"
        )
    return state


async def init(directory: Directory, options: Options) -> State:
    """Create a new cluster's CA and first host. The next `run` starts its member. Raises AgentError."""
    state = directory.load()
    if state is not None and state.role is not Role.NEW:
        raise AgentError(
            f"{directory.path} is already initialized. Start it with `etcdpyctl agent run`, or discard it with"
            " `etcdpyctl agent leave`"
        )
    return await _enter(directory, options._replace(init=True), lambda _: ())


async def locate(directory: Directory, state: State | None, options: Options) -> State:
    """Return the state with the name and the addresses that the host has now. Raises AgentError."""
    name, local = _name(directory, state, options), await _address(state, options)
    return _placed(replace(state or State("", ""), name=name), local, options)


async def _enter(directory: Directory, options: Options, ports_at: Callable[[str], Sequence[Port]]) -> State:
    saved = directory.load()
    if saved is None:
        directory.refuse_foreign_files()
    else:
        epochs.finish_entering(directory, saved)
    state = saved if saved is not None and saved.role is not Role.NEW else None
    if state is None:
        _refuse_old_starter(directory, options)
    token = _token_to_use(directory, state, options)
    has_member = state is not None and state.role.has_member
    if token is not None and options.join is not None and not has_member:
        await _await_name(options.join)
    here = await locate(directory, state, options)
    local = here.local
    needs_member = token.is_for_member if token else state is None or has_member
    addresses.require_free([*(addresses.member_ports(local) if needs_member else ()), *ports_at(local)])
    if state is not None and state.role.is_in_cluster:
        try:
            await _claim_address(directory, state, here, options.join or "")
        except Superseded as news:
            return epochs.rejoin(directory, replace(here, token=token.digest if token else here.token), news)
    if token is not None and (not has_member or await _has_lost_member(directory, here, options, token)):
        return await _join(directory, here, options, token)
    if state is not None:
        return _resume(directory, state, here)
    is_provisional = not options.address and await addresses.next_address(()) is None
    if is_provisional:
        log.warning("this host has no default route. It uses %s, until it gets one before a host joins", local)
    return _found(directory, replace(here, is_address_provisional=is_provisional))


def _placed(state: State, local: str, options: Options) -> State:
    """The state of the same host when it has this address."""
    address = options.advertise_address or local
    voters = [address if one == state.address and state.role.has_member else one for one in state.voters]
    placed = replace(state, address=address, behind_nat="" if address == local else local, voters=voters)
    if local == state.local:
        return placed
    is_final = options.address or state.is_address_provisional or local == state.lost_address
    return replace(
        placed, lost_address="" if is_final else state.lost_address or state.local, is_address_provisional=False
    )


def _resume(directory: Directory, saved: State, state: State) -> State:
    has_moved = (state.address, state.local) != (saved.address, saved.local)
    if state.address != saved.address:
        log.warning("this host's address has changed from %s to %s", saved.address, state.address)
        state = replace(state, former_address=saved.address if state.voters == [state.address] else "")
    if not state.role.has_member:
        directory.drop_member()  # a crash may have interrupted this
    elif not state.peers and state.role is Role.MEMBER:  # version 0.6.0 has these addresses in the peer URLs
        hosts = (host for host in read_hosts(directory.roster) if host.is_present)
        state = replace(state, peers={host.address: host.id for host in hosts if host.address in saved.voters})
    if has_moved:
        directory.save(state)
    elif state != saved:
        with best_effort("can't save the agent's state", OSError):  # the agent also starts on a full disk
            directory.save(state)
    return state


def _token_to_use(directory: Directory, state: State | None, options: Options) -> Token | None:
    """None if the host surely needs no join. Raises AgentError if it needs one, but can't."""
    token = options.token if options.join else None
    if state is None:
        if token is None and not options.init:
            raise AgentError(
                f"{directory.path} belongs to no cluster yet. To join one, give --join HOST with --token or"
                " ETCDPY_TOKEN. If all server hosts are lost, run `etcdpyctl agent restore`. To create a new, empty"
                " cluster, run `etcdpyctl agent init` once"
            )
        if token is None and options.backup_dir and identity.folders_in(options.backup_dir):
            raise AgentError(
                f"--init would create an empty cluster, but {options.backup_dir} contains the backup of an existing"
                " one. Join that cluster, run `etcdpyctl agent restore`, or choose another --backup-dir"
            )
        return token
    is_new = token is not None and token.digest != state.token
    if state.role is Role.REMOVED:
        if not is_new:
            raise AgentError(f"this host was removed from its cluster. {JOIN_AGAIN}, or run `etcdpyctl agent leave`")
        return token
    authority = read_certificate(directory.authority.certificate)
    if token is not None and token.authority != credentials.fingerprint(authority.public_key()):
        raise AgentError(f"the token is for another cluster than {directory.path}. Run `etcdpyctl agent leave` first")
    if not state.role.has_member and (problem := why_unusable(directory)):
        if token is None:
            raise AgentError(f"{problem}. {JOIN_AGAIN}")
        return token
    return token if is_new and token is not None and token.is_for_member else None


async def _claim_address(directory: Directory, saved: State, state: State, join: str) -> None:
    """Raises Duplicate and Superseded. The running agent claims again, and deals with all other failures."""
    if why_unusable(directory):
        return
    others = {*member_addresses(state, read_hosts(directory.roster)), *saved.voters, join}
    if state.voters == [state.address]:
        others.add(saved.former_address)
    try:
        greetings = await presence.greet(directory, state, others)
        has_arbiter = any(greeting.protocol >= versions.ADDRESS_CLAIMS for greeting in greetings.values())
        if state.address != saved.address and not state.role.has_member and not has_arbiter:
            await refuse_copy(directory, saved)
        await presence.ask_first(directory, greetings, presence.claim_of(state, is_starting=True))
    except (Duplicate, Superseded):
        raise
    except AgentError as error:
        log.debug("the address is not granted yet: %s", error)


async def refuse_copy(directory: Directory, saved: State) -> None:
    """Raises Duplicate if the host still runs where this directory has last been."""
    if not why_unusable(directory):
        host = Host(credentials.own_id(directory), 0, 0, saved.name, saved.address)
        async with Store(directory, saved.voters, calls.CALL_SECONDS) as store:
            await presence.refuse_if_running(directory, store, host, "", has_member=saved.role.has_member)


async def _has_lost_member(directory: Directory, state: State, options: Options, token: Token) -> bool:
    """For a host with a member and a new token. A member that is cut off never hears of its removal. Only the word of
    a cluster with a quorum counts, because a join sets the data aside."""
    assert options.join is not None
    key = credentials.read_key(directory.client.key) or credentials.new_key()
    try:
        tls = await calls.verify_cluster(options.join, token)
        known = await calls.ask(options.join, tls, messages.Check(*_candidate(state, token, key)), JOIN_SECONDS)
    except Removed:
        return True
    except AgentError as error:
        log.warning("this host keeps its member, because the new token can't be used: %s", error)
        return False
    if known.has_member or known.epoch < state.epoch:
        log.info("this host's member is in the cluster, so it needs no new token")
        state.token = token.digest
        return False
    log.warning("the cluster has gone on without this host's member, so it joins again")
    return True


def _candidate(state: State, token: Token, key: ec.EllipticCurvePrivateKey) -> tuple[str, str, str, str]:
    return token.text, state.name, state.address, credentials.signing_request(key)


def _name(directory: Directory, state: State | None, options: Options) -> str:
    if state is not None and state.role.is_in_cluster:
        if options.name not in (None, state.name):
            raise AgentError(f"--name {options.name}: {directory.path} belongs to {state.name}. Leave out --name")
        return state.name
    try:
        return options.name or parse_name(socket.gethostname())
    except ValueError as error:
        raise AgentError(f"the host name {error}. Give another one with --name") from None


async def _await_name(host: str) -> None:
    """Without its address, this host would take that of its default route, which may not lead to the cluster."""
    try:
        await aio.resolve(host, NAME_SECONDS)
    except (DnsError, ValueError) as error:
        raise AgentError(f"--join {host}: {error}. Check the name, or give the host's IP address") from None


async def _address(state: State | None, options: Options) -> str:
    if options.address is not None:
        if not addresses.is_own(options.address):
            raise AgentError(
                f"--address {options.address}: this host doesn't have it. Choose one from `ip address`. If others reach"
                " this host there through NAT, give it as --advertise-address"
            )
        return options.address
    if state is None:
        return await addresses.first_address(options.join)
    address = await present_address(state, options.join)
    if address is None:
        raise AgentError(f"this host has lost the address {state.local}. Bring the network up, or give --address")
    return address


async def present_address(state: State, join: str | None = None) -> str | None:
    """For a host without `--address`. None while it has no network."""
    if state.is_address_provisional and (routed := await addresses.next_address(())):
        return routed
    for address in (state.lost_address, state.local):
        if address and addresses.is_own(address):
            return address
    if address_to_others := await addresses.next_address(state.others):
        return address_to_others
    with suppress(DnsError, ValueError):  # all hosts may be in another network now
        found = (await aio.resolve(join, NAME_SECONDS)).addresses if join else ()
        return await addresses.next_address([one.host for one in found]) if found else None
    return None


def _found(directory: Directory, state: State) -> State:
    directory.save(state)
    directory.drop_credentials()
    credentials.create_authority(directory)
    replace_file(directory.client.key, credentials.text_of_key(credentials.new_key()).encode())
    credentials.renew_own(directory, state, read_pair(directory.authority))
    directory.save(state := replace(state, role=Role.FOUNDER, voters=[state.address]))
    return state


async def _join(directory: Directory, state: State, options: Options, token: Token) -> State:
    """The key is saved between `check` and `join`. So a refusal leaves nothing, and the cluster recognises a host that
    was killed before it had saved the response."""
    assert options.join is not None
    problem = why_unusable(directory) if state.role is Role.PLAIN else ""
    key = (state.role is not Role.REMOVED and credentials.read_key(directory.client.key)) or credentials.new_key()
    candidate = _candidate(state, token, key)
    try:
        tls = await calls.verify_cluster(options.join, token)
        await calls.ask(options.join, tls, messages.Check(*candidate), JOIN_SECONDS)
    except Removed:
        if token.digest == state.token:
            raise AgentError(f"this host was removed from its cluster. {JOIN_AGAIN}") from None
        return await _join(directory, replace(state, role=Role.REMOVED), options, token)
    except AgentError as error:
        raise AgentError(f"{problem}, and {error}" if problem else str(error)) from None
    if problem:
        log.warning("%s, so it joins again", problem)
    if not state.role.is_in_cluster:
        if state.role is Role.REMOVED:  # also the keys of its applications are revoked
            directory.save(state)
            directory.drop_credentials()
        directory.save(replace(state, role=Role.NEW))
    elif state.role.has_member:
        directory.save(replace(state, role=Role.PLAIN))
    directory.drop_member()
    replace_file(directory.client.key, credentials.text_of_key(key).encode())
    try:
        granted = await calls.ask(options.join, tls, messages.Join(*candidate), JOIN_SECONDS)
    except Unreachable as error:
        raise AgentError(f"{error}. Restart this agent to resume the join") from None
    return _accept(directory, state, token, granted)


def _accept(directory: Directory, state: State, token: Token, granted: messages.Joined) -> State:
    replace_file(directory.authority.certificate, credentials.text_of(granted.authority).encode())
    replace_file(directory.client.certificate, credentials.text_of(granted.certificate).encode())
    if token.is_for_member:
        if granted.authority_key is None or granted.hosts is None:
            raise InvalidMessage("the agent's response to `join` is invalid: the CA key or the roster is missing")
        replace_file(directory.authority.key, granted.authority_key.encode())
        write_entries(directory.roster, granted.hosts)
    role = Role.LEARNER if token.is_for_member else Role.PLAIN
    state = replace(state, role=role, voters=granted.voters, learners=granted.learners, token=token.digest)
    state = replace(state, lost_address="", is_address_provisional=False, peers={}, epoch=granted.epoch, superseded=[])
    directory.save(state)
    return state


def _refuse_old_starter(directory: Directory, options: Options) -> None:
    """After `leave`, Docker's restart policy or the next boot runs the old command line again. It would join again, or
    begin a second cluster. A person who types it means that."""
    with suppress(FileNotFoundError):
        if directory.starter.read_bytes() == _starter(options):
            cure = (
                "Remove this container; a new one can join again"
                if _container()
                else f"Disable its unit. To start over, give it a new token, or delete {directory.starter}"
            )
            raise AgentError(f"this host has left its cluster. {cure}")


def _note_starter(directory: Directory, options: Options) -> None:
    starter = _starter(options)
    with best_effort("can't record what started the agent", OSError):  # the agent also starts on a full disk
        if not starter:
            directory.starter.unlink(missing_ok=True)
        elif not directory.starter.exists() or directory.starter.read_bytes() != starter:
            replace_file(directory.starter, starter)


def _starter(options: Options) -> bytes:
    """Stands for the container, or for the settings of systemd's unit. Empty if neither has started this process."""
    if os.environ.get("SYSTEMD_EXEC_PID") == str(os.getpid()):
        return f"systemd {options.token.digest if options.token else 'init' if options.init else ''}\n".encode()
    return _container()


def _container() -> bytes:
    """Docker creates this file once for each container. Empty unless the agent is the container's first process."""
    with suppress(FileNotFoundError):
        return b"%d\n" % os.stat("/.dockerenv").st_mtime_ns if os.getpid() == 1 else b""
    return b""
