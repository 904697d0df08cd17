"""The member as a child process: an ordinary `etcdpy`, which writes its log to the agent's."""

from __future__ import annotations

import os
from collections.abc import Mapping
from importlib.util import find_spec
from typing import Final

from etcdpy.agent.addresses import client_url, peer_url
from etcdpy.agent.children import PYTHON, child_process
from etcdpy.agent.directory import Directory, Role, State
from etcdpy.agent.trust.credentials import PEER
from etcdpy.base import compiled

MAX_LEARNERS: Final = 1000
"""With the default of one, an abandoned join would block all later ones."""
DEFAULTS: Final = {"ETCD_AUTO_COMPACTION_RETENTION": "1h"}
"""The operator may change these and other settings with variables."""
NOT_INHERITED: Final = (
    *("ETCDPY_TOKEN", "ETCDPY_HEALTH_SOCKET", "NOTIFY_SOCKET"),
    *("ETCD_AUTO_TLS", "ETCD_CONFIG_FILE", "ETCD_FORCE_NEW_CLUSTER", "ETCD_WAL_DIR"),
    *("ETCD_CA_FILE", "ETCD_CLIENT_", "ETCD_LISTEN_CLIENT_", "ETCD_PEER_", "ETCD_EXPERIMENTAL_PEER_"),
)
"""The beginnings of names. A variable that is left over from another member must not change who may connect."""


def flags_of(directory: Directory, state: State, peers: Mapping[str, str], cluster: str, own: str) -> dict[str, object]:
    """`peers` has the peer URL of each other member, and `own` is the host in that of this one. `cluster` tells this
    cluster from one that was here before."""
    members = {**peers, state.name: peer_url(own)}
    return {
        "name": state.name,
        "data-dir": directory.data,
        "listen-client-urls": client_url(state.local),
        "advertise-client-urls": client_url(state.address),
        "listen-peer-urls": peer_url(state.local),
        "initial-advertise-peer-urls": peer_url(own),
        "initial-cluster": ",".join(f"{name}={url}" for name, url in members.items()),
        "initial-cluster-state": "new" if state.role is Role.FOUNDER else "existing",
        "initial-cluster-token": cluster,
        "auto-rejoin": "false" if state.role is Role.FOUNDER else "true",  # a founder would first listen for peers
        "cert-file": directory.server.certificate,
        "key-file": directory.server.key,
        "trusted-ca-file": directory.authority.certificate,
        "client-cert-auth": "true",
        "client-crl-file": directory.revocations,
        "peer-cert-file": directory.peer.certificate,
        "peer-key-file": directory.peer.key,
        "peer-trusted-ca-file": directory.authority.certificate,
        "peer-client-cert-auth": "true",
        "peer-cert-allowed-cn": PEER,
        "peer-require-tls": "true",
        "enable-v2": "true",
        "max-learners": MAX_LEARNERS,
    }


def environment_of(flags: Mapping[str, object], inherited: Mapping[str, str]) -> dict[str, str]:
    """A member refuses a variable beside its flag, and the image sets some."""
    dropped = (*NOT_INHERITED, *(f"ETCD_{flag.upper().replace('-', '_')}" for flag in flags))
    return {name: value for name, value in {**DEFAULTS, **inherited}.items() if not name.startswith(dropped)}


async def run_member(directory: Directory, flags: Mapping[str, object]) -> int:
    """Returns the exit code. If this is cancelled, the member stops cleanly first."""
    program = (*PYTHON, "-m", "etcdpy.agent.member_main", str(directory.path))
    member = (*program, *(f"--{name}={value}" for name, value in flags.items()))
    async with child_process(member, environment_of(flags, os.environ)) as process:
        return await process.wait()


def would_be_compiled() -> bool:
    """Whether a member that starts now uses compiled modules, from a wheel or in a checkout."""
    spec = find_spec("raft.rawnode")
    return str(spec and spec.origin).endswith(compiled.SUFFIX) or compiled.is_fresh()
