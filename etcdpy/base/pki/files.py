"""Reads and writes certificates and private keys as PEM files.

Only the owner can read new files. Each file is replaced atomically. A key gets its name before its certificate, so a
certificate on disk always has its key. A renewal changes one block of a file, and nothing else.
"""

from __future__ import annotations

import os
import stat
from pathlib import Path
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from etcdpy.base.files import staged
from etcdpy.base.golang import pem
from etcdpy.base.pki.certificates import KeyPair, PkiError

FILE_MODE = 0o600
DIRECTORY_MODE = 0o700

_PEM = serialization.Encoding.PEM
_CERTIFICATE = "CERTIFICATE"


class PairFiles(NamedTuple):
    """The paths of a certificate and its private key."""

    certificate: Path
    key: Path

    @classmethod
    def of(cls, certificate: Path) -> PairFiles:
        """The key of `name.pem` is `name-key.pem`."""
        return cls(certificate, certificate.with_name(f"{certificate.stem}-key{certificate.suffix}"))


def refuse_existing(files: PairFiles) -> None:
    """Raises PkiError."""
    for path in files:
        if os.path.lexists(path):
            raise PkiError(f"{path} exists (--force replaces it)")


def write_pair(files: PairFiles, pair: KeyPair, replace: bool = False) -> None:
    """Raises PkiError if a file exists and `replace` is False. Raises OSError. A full disk leaves the old pair."""
    if not replace:
        refuse_existing(files)
    files.certificate.parent.mkdir(mode=DIRECTORY_MODE, parents=True, exist_ok=True)
    key = pair.key.private_bytes(_PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    with staged(files.key, key) as new_key, staged(files.certificate, pair.certificate.public_bytes(_PEM)) as new:
        files.certificate.unlink(missing_ok=True)  # so that it is never on disk together with the new key
        os.replace(new_key, files.key)
        os.replace(new, files.certificate)


def replace_certificate(path: Path, old: x509.Certificate, new: x509.Certificate) -> None:
    """Keeps the rest of the file, such as a key or a chain, and its encoding, owner and permissions. A symbolic link
    stays, and its target changes. Raises PkiError, OSError."""
    path = path.resolve()
    data, before = _read(path), path.stat()
    for block in reversed(pem.blocks(data)):
        if block.label == _CERTIFICATE and x509.load_pem_x509_certificate(block.text) == old:
            data = pem.replaced(data, block, new.public_bytes(_PEM))
    with staged(path, data) as temporary:
        try:
            os.chown(temporary, before.st_uid, before.st_gid)
        except PermissionError:
            raise PkiError(f"cannot keep the owner and the group of {path}: run this as root") from None
        temporary.chmod(stat.S_IMODE(before.st_mode))
        os.replace(temporary, path)


def read_pair(files: PairFiles) -> KeyPair:
    """Raises PkiError."""
    certificate = read_certificate(files.certificate)
    try:
        key = serialization.load_pem_private_key(pem.cleaned(_read(files.key)), None)
    except (ValueError, TypeError) as error:
        raise PkiError(f"{files.key} is not a private key in PEM format: {error}") from None
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise PkiError(f"{files.key} is not an ECDSA key")
    if key.public_key() != certificate.public_key():
        raise PkiError(f"{files.key} does not belong to {files.certificate}")
    return KeyPair(certificate, key)


def read_certificate(path: Path) -> x509.Certificate:
    """The first certificate of the file. Raises PkiError."""
    return read_certificates(path)[0]


def read_certificates(path: Path) -> list[x509.Certificate]:
    """At least one. Raises PkiError."""
    try:
        return x509.load_pem_x509_certificates(pem.cleaned(_read(path)))
    except ValueError:
        raise PkiError(f"{path} is not a certificate in PEM format") from None


def _read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError as error:
        raise PkiError(f"cannot read {path}: {error.strerror}") from None
