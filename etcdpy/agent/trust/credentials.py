"""The keys and certificates of a host.

The key of its client certificate is a host's identity: the host makes it, and keeps it until it leaves. That
certificate names no address and can't serve, so its owner can pass neither for a member nor for a member's agent.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import CertificatePublicKeyTypes

from etcdpy.agent.directory import Directory, State, replace_file
from etcdpy.base.pki import certificates
from etcdpy.base.pki.certificates import KeyPair, Kind, Period, PkiError, describe
from etcdpy.base.pki.files import read_certificate, read_pair, write_pair

LIFETIME: Final = timedelta(days=365)
RENEW_AFTER: Final = timedelta(days=30)
"""So a host may be off for eleven months."""
BACKDATING: Final = timedelta(days=1)
"""A first certificate also works on a host whose clock has fallen behind."""
AUTHORITY_PERIOD: Final = Period(datetime(2000, 1, 1, tzinfo=UTC), datetime(2200, 1, 1, tzinfo=UTC))
"""A renewal would keep the authority's key, so an expiry would protect nothing, and stop a cluster that nobody
watches. Fixed dates also survive a wrong clock at `--init`."""

SERIALS: Final = 16
"""A client certificate's serial number is its host's id and a counter below this number. So the CRL can list all
certificates of a host, whichever member has issued them."""

ROOT: Final = "root"
"""The common name of a member's host. If the operator enables authentication, this user may change the members."""
PLAIN_PREFIX: Final = "host-"
PEER: Final = "peer"
PEER_DOMAIN: Final = ".agent.internal"

_PEM: Final = serialization.Encoding.PEM


def now() -> datetime:
    return datetime.now(UTC)


def fingerprint(key: CertificatePublicKeyTypes) -> str:
    encoded = key.public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
    return hashlib.sha256(encoded).hexdigest()


def host_id(key: CertificatePublicKeyTypes) -> str:
    return fingerprint(key)[:32]


def own_id(directory: Directory) -> str:
    return host_id(read_certificate(directory.client.certificate).public_key())


def peer_name(host: str) -> str:
    """The lasting name in the peer URL of the host with this id. See `routes.py`."""
    return host + PEER_DOMAIN


def is_peer_name(name: str) -> bool:
    return name.endswith(PEER_DOMAIN)


def serial_numbers(host: str) -> range:
    return range(first := int(host, 16) * SERIALS, first + SERIALS)


def text_of(signed: x509.Certificate | x509.CertificateSigningRequest) -> str:
    return signed.public_bytes(_PEM).decode()


def text_of_key(key: ec.EllipticCurvePrivateKey) -> str:
    return key.private_bytes(_PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()).decode()


def new_key() -> ec.EllipticCurvePrivateKey:
    return ec.generate_private_key(ec.SECP256R1())


def read_key(path: Path) -> ec.EllipticCurvePrivateKey | None:
    try:
        key = serialization.load_pem_private_key(path.read_bytes(), None)
    except (FileNotFoundError, ValueError):
        return None
    return key if isinstance(key, ec.EllipticCurvePrivateKey) else None


def signing_request(key: ec.EllipticCurvePrivateKey) -> str:
    """It only proves that the sender has the key. The issuer chooses all else."""
    return text_of(x509.CertificateSigningRequestBuilder().subject_name(x509.Name([])).sign(key, hashes.SHA256()))


def key_in_request(text: str) -> ec.EllipticCurvePublicKey:
    """Raises ValueError."""
    request = x509.load_pem_x509_csr(text.encode())
    key = request.public_key()
    if not (isinstance(key, ec.EllipticCurvePublicKey) and key.curve.name == "secp256r1"):
        raise ValueError("the key is not of the type P-256")
    if not request.is_signature_valid:
        raise ValueError("the request is not signed with its key")
    return key


def client_name(name: str, *, has_member: bool) -> str:
    """With the prefix, a plain host can't choose the name of a user."""
    return ROOT if has_member else PLAIN_PREFIX + name


def certify(
    authority: KeyPair, common_name: str, key: ec.EllipticCurvePublicKey, replaces: x509.Certificate | None = None
) -> x509.Certificate:
    serial_number = serial_numbers(host_id(key))[(replaces.serial_number + 1) % SERIALS if replaces else 0]
    return certificates.certify_client(authority, common_name, key, _period(replaces), serial_number)


def _period(replaces: x509.Certificate | None) -> Period:
    """A renewal never moves the beginning forward. Otherwise, an issuer whose clock is days ahead would replace a
    working certificate by one that no other host accepts yet."""
    begin = now() - BACKDATING
    return Period(min(begin, replaces.not_valid_before_utc) if replaces else begin, now() + LIFETIME)


def is_valid(certificate: x509.Certificate) -> bool:
    return certificate.not_valid_before_utc <= now() < certificate.not_valid_after_utc


def why_unusable(directory: Directory) -> str:
    """Empty if the client certificate works."""
    try:
        certificate = read_pair(directory.client).certificate
    except PkiError as error:
        return str(error)
    if is_valid(certificate):
        return ""
    begin, end = certificate.not_valid_before_utc, certificate.not_valid_after_utc
    when = f"expired at {end:%F %R}" if now() >= end else f"is valid only from {begin:%F %R}"
    return f"this host's certificate {when} UTC, and its clock says {now():%F %R}"


def is_due(certificate: x509.Certificate) -> bool:
    """Also if it is from the future, because a clock was wrong."""
    return not is_valid(certificate) or abs(now() + LIFETIME - certificate.not_valid_after_utc) > RENEW_AFTER


def is_improvement(renewed: x509.Certificate, present: x509.Certificate) -> bool:
    """If the issuer's clock differs by more than a month, each new certificate is due at once."""
    return not is_due(renewed) or renewed.not_valid_after_utc - present.not_valid_after_utc >= RENEW_AFTER


def create_authority(directory: Directory) -> None:
    authority = certificates.make_authority("etcdpy agent CA", AUTHORITY_PERIOD)
    replace_file(directory.authority.key, text_of_key(authority.key).encode())
    replace_file(directory.authority.certificate, text_of(authority.certificate).encode())


def renew_own(directory: Directory, state: State, authority: KeyPair) -> bool:
    """A host with the authority's key needs no other host, so a cluster recovers however long it was off. Returns
    whether a certificate was missing, due, or for another address or role."""
    is_renewed = renew_client(directory, client_name(state.name, has_member=True), authority)
    for kind, files, name, hosts in (
        (Kind.SERVER, directory.server, state.name, {state.address, state.local}),
        (Kind.PEER, directory.peer, PEER, {state.address, peer_name(own_id(directory))}),
    ):
        try:
            present = read_pair(files).certificate
        except PkiError:
            present = None
        if present is None or is_due(present) or {*describe(present).hosts} != hosts:
            renewed = certificates.issue(authority, kind, name, sorted(hosts), _period(present))
            write_pair(files, renewed, replace=True)
            is_renewed = True
    return is_renewed


def renew_client(directory: Directory, common_name: str, authority: KeyPair) -> bool:
    key = read_key(directory.client.key)
    if key is None:
        raise PkiError(f"{directory.client.key} is missing or damaged. Restore it, or remove this host and join again")
    try:
        present = read_certificate(directory.client.certificate)
    except PkiError:
        present = None
    if present is not None and not is_due(present) and describe(present).common_name == common_name:
        return False
    renewed = certify(authority, common_name, key.public_key(), present)
    replace_file(directory.client.certificate, text_of(renewed).encode())
    return True


def revoked_hosts(directory: Directory) -> set[str]:
    return {f"{number // SERIALS:032x}" for number in _revoked_numbers(directory) or ()}


def _revoked_numbers(directory: Directory) -> set[int] | None:
    """None without a valid file."""
    with suppress(FileNotFoundError, ValueError):
        return {entry.serial_number for entry in x509.load_pem_x509_crl(directory.revocations.read_bytes())}
    return None


def write_revocations(directory: Directory, authority: KeyPair, hosts: Iterable[str]) -> None:
    """Only if they have changed, so that the agent also starts on a full disk."""
    numbers = {number for host in hosts for number in serial_numbers(host)}
    if _revoked_numbers(directory) == numbers:
        return
    replace_file(directory.revocations, certificates.revocation_list(authority, sorted(numbers)).public_bytes(_PEM))
