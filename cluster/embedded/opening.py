"""`open_member`, the entry point of this library."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import ExitStack, asynccontextmanager, closing

from cluster.embedded.advice import advise_program
from cluster.embedded.forks import withheld_from_forks
from cluster.embedded.machine import CheckedMachine
from cluster.embedded.member import LocalMember, Machine
from cluster.embedded.peer_port import PeerPort, checked_urls, valid_urls
from cluster.embedded.versions import with_checked_versions
from cluster.replica import ReplicaConfig
from cluster.start.assembly import Assembly
from cluster.start.bootstrap import CannotJoin, InitialCluster
from cluster.start.joining import NoPeerAnswers
from cluster.state_machine import DumpFailed
from cluster.storage.data_dir import DataDir
from cluster.storage.disk import RealDisk
from cluster.storage.durable import StorageConfig
from cluster.storage.failures import DataLost
from cluster.storage.syncer import WorkerThread
from cluster.tls.contexts import Tls, TlsConfig
from cluster.transport.dial import Dialler
from etcdpy.base.names.aio import patiently
from etcdpy.base.names.resolver import DnsError
from etcdpy.base.names.urls import matching


@asynccontextmanager
async def open_member(
    state_machine: Machine,
    *,
    name: str,
    peers: Mapping[str, str | Sequence[str]],
    data_dir: str | os.PathLike[str],
    listen: str | Sequence[str] | None = None,
    join: bool = False,
    tls: TlsConfig | None = None,
    token: str = "cluster",
    config: ReplicaConfig = ReplicaConfig(),  # noqa: B008 - immutable
) -> AsyncIterator[LocalMember[Machine]]:
    """Run one member of a replicated state machine for the duration of an `async with` block.

    If `data_dir` contains data, the member restarts from it. Otherwise, it bootstraps or joins a cluster. All initial
    members need the same `peers` and `token`, and adopt the initial state of one of them. The block starts without
    waiting for the other members.

    Args:
        state_machine: An object with `apply`, `dump` and `load` methods. See `StateMachine`.
        name: This member's name in `peers`.
        peers: The peer URLs of all members, by name.
        listen: The URLs to listen on. By default, this member's peer URLs.
        join: Join a running cluster that has added this member with `add_member`.
        tls: Certificates for mutual TLS between members. `trusted_ca_file` is required.
        token: A string that distinguishes this cluster from others with the same URLs.

    Raises:
        DataDirInUse: Another process has locked `data_dir`.
        CannotJoin, NoPeerAnswers: The member could not join the cluster.
        ValueError: An argument is invalid, or `data_dir` belongs to another member.

    Example:
        peers = {"a": "http://127.0.0.1:7001"}
        async with open_member(state_machine, name="a", peers=peers, data_dir="a") as member:
            await member.ready()
            print(await member.propose(1))
    """
    machine = CheckedMachine(state_machine)
    initial = InitialCluster(name, _valid_peers(name, peers, has_tls=tls is not None), token)
    if tls is not None and not tls.trusted_ca_file:
        raise ValueError(f"tls.trusted_ca_file is {tls.trusted_ca_file!r}: expected the authority of the members")
    contexts = None if tls is None else Tls(tls._replace(verify_clients=True))
    urls = initial.peer_urls[name]
    listened = urls if listen is None else checked_urls("listen", listen, has_tls=tls is not None)
    # Only published client URLs prove that a member has run, and so must not vote with an empty directory.
    config = config._replace(name=name, client_urls=config.client_urls or urls)
    # `remove_member` protects the quorum itself, so that `force` can overrule that.
    config = with_checked_versions(config)._replace(strict_reconfig=False)
    with closing(DataDir.open(os.fspath(data_dir))) as directory, ExitStack() as withheld:
        withheld.enter_context(withheld_from_forks(directory.descriptors))
        assembly = Assembly(directory, initial, urls, Dialler(contexts), config, StorageConfig())
        try:
            await assembly.ensure_files(machine.dump, joins=join)
            replica, transport = assembly.open_replica(assembly.open_files(RealDisk(), WorkerThread()), machine)
        except DumpFailed as failure:  # this one has a caller, who gets the program's own exception
            raise failure.__cause__ or failure from None
        except (CannotJoin, DataLost, NoPeerAnswers) as failure:
            advise_program(failure)
            raise
        port = PeerPort(transport, replica.membership, contexts)
        withheld.enter_context(withheld_from_forks(port.descriptors))
        try:
            own = replica.membership.get(replica.id)
            if own is not None and (own.name != name or await _differ(own.peer_urls, urls)):
                raise ValueError(f"data_dir {directory.path} belongs to {own.name!r} at {', '.join(own.peer_urls)}")
            for url in listened:
                await port.bind(url)
        except BaseException:
            replica.storage.close()
            await port.stop_listening()
            raise
        member = LocalMember(state_machine, replica, port, machine)
        try:
            yield member
        finally:
            await member.close()


async def _differ(stored: Sequence[str], urls: Sequence[str]) -> bool:
    """A member may have joined under another name of its host. Raises DnsError: a guess may take wrong data."""
    try:
        return not await patiently(lambda: matching(urls, [stored], seconds=0))
    except DnsError as error:
        raise DnsError(f"cannot tell whether {', '.join(urls)} is {', '.join(stored)} of data_dir: {error}") from None


def _valid_peers(name: str, peers: Mapping[str, str | Sequence[str]], *, has_tls: bool) -> dict[str, tuple[str, ...]]:
    if not isinstance(peers, Mapping) or name not in peers:
        raise ValueError(f"peers is {peers!r}: expected the URLs of all members by name, also that of {name!r}")
    valid = {peer: valid_urls(peer, urls, has_tls=has_tls) for peer, urls in peers.items()}
    listed = [url for urls in valid.values() for url in urls]
    if repeated := [url for url in listed if listed.count(url) > 1]:
        raise ValueError(f"peers has the URL {repeated[0]} twice")
    return valid
