"""The part of a backup that lets hosts and applications trust a restored cluster: the CA and the roster.

It is one file, so that a copy is never half new. It always holds the latest roster, so a restore to an earlier time
undoes no removal. Its folder's name starts with digits, like a timeline's, so that the manual's copy command includes
it. The name ends with the CA's fingerprint, so that a copy of another cluster's backup never overwrites it."""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, Self

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from etcdpy.agent import epochs
from etcdpy.agent.directory import Directory, State
from etcdpy.agent.errors import AgentError
from etcdpy.agent.protocol import codec
from etcdpy.agent.trust import credentials
from etcdpy.agent.trust.entries import Entry, read_entries
from etcdpy.base.pki.certificates import KeyPair
from etcdpy.base.pki.files import read_pair

FILE: Final = "identity.json"
_FOLDER_PREFIX: Final = "000000-agent-"


@dataclass(frozen=True)
class Identity:
    """Field names are the file format, so they never change, and a new field needs a default."""

    certificate: x509.Certificate
    key: str = field(repr=False)
    roster: list[Entry]
    servers: list[str]
    """The ids of the server hosts."""
    epoch: int

    @classmethod
    def of_host(cls, directory: Directory, state: State) -> Self:
        """Read a server host's files. Raises PkiError."""
        authority, servers = read_pair(directory.authority), sorted(epochs.server_ids(directory, state))
        key = credentials.text_of_key(authority.key)
        return cls(authority.certificate, key, read_entries(directory.roster), servers, state.epoch)

    @property
    def folder_name(self) -> str:
        return _FOLDER_PREFIX + credentials.fingerprint(self.certificate.public_key())[:16]

    def authority(self) -> KeyPair:
        """Parse the CA's key. Raises ValueError."""
        key = load_pem_private_key(self.key.encode(), None)
        if not isinstance(key, ec.EllipticCurvePrivateKey) or key.public_key() != self.certificate.public_key():
            raise ValueError("the key doesn't match the certificate")
        return KeyPair(self.certificate, key)

    def encode(self) -> bytes:
        return json.dumps(codec.encode(self)).encode() + b"\n"


def folders_in(backup: Path) -> list[Path]:
    return sorted(backup.glob(f"{_FOLDER_PREFIX}*"))


def read(folder: Path) -> Identity:
    """Read and validate the file in one of `folders_in`. Raises AgentError and OSError."""
    try:
        identity = codec.decode(Identity, json.loads((folder / FILE).read_bytes()))
        identity.authority()
    except (FileNotFoundError, ValueError, TypeError):
        raise AgentError(
            f"{folder / FILE} is missing or damaged. Use another copy, or move {folder.name} away to restore only the"
            " data"
        ) from None
    return identity
