"""Makes a certificate authority, and certificates for servers, peers and clients. Pure functions, without disk access.

All keys are ECDSA P-256. Each certificate states its purpose (RFC 5280): a server accepts connections, a client opens
them, a peer does both, and only an authority signs. A certificate never expires after the authority that issued it.
"""

from __future__ import annotations

import datetime
import re
from collections.abc import Iterable, Sequence
from enum import StrEnum
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from etcdpy.base.names.spelling import parse_ip

MAX_COMMON_NAME = 64
CLOCK_SKEW = datetime.timedelta(minutes=5)
"""A certificate is valid from a little before its creation, because clocks differ."""

_HOST_NAME = re.compile(r"(\*\.)?([a-zA-Z0-9_]([a-zA-Z0-9_-]{0,61}[a-zA-Z0-9_])?\.)*[a-zA-Z0-9_]([a-zA-Z0-9_-]{0,61})")


class PkiError(Exception):
    """The operation is impossible. The text is the reason, for the user."""


class Kind(StrEnum):
    AUTHORITY = "ca"
    SERVER = "server"
    PEER = "peer"
    CLIENT = "client"
    UNKNOWN = "unknown"


class KeyPair(NamedTuple):
    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey


class Period(NamedTuple):
    """The time in which a certificate is valid."""

    begin: datetime.datetime
    end: datetime.datetime

    @classmethod
    def from_now(cls, now: datetime.datetime, days: int) -> Period:
        try:
            return cls(now - CLOCK_SKEW, now + datetime.timedelta(days=days))
        except OverflowError:
            raise PkiError(f"a validity of {days} days is too long") from None


class Description(NamedTuple):
    """The parts of a certificate that interest a user."""

    kind: Kind
    common_name: str
    hosts: tuple[str, ...]
    issuer: str
    serial_number: int
    period: Period


_USAGES = {
    Kind.SERVER: (ExtendedKeyUsageOID.SERVER_AUTH,),
    Kind.PEER: (ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH),
    Kind.CLIENT: (ExtendedKeyUsageOID.CLIENT_AUTH,),
}


def make_authority(common_name: str, period: Period) -> KeyPair:
    """Raises PkiError."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = _name(common_name)
    return KeyPair(_sign_authority(name, key, period), key)


def renew_authority(authority: KeyPair, period: Period) -> x509.Certificate:
    """The same authority, valid for longer. The certificates that it issued stay valid. Raises PkiError."""
    certificate = authority.certificate
    if not _is_issued_by(certificate, certificate):
        raise PkiError("this is an intermediate authority: only the authority above it can renew it")
    return _dated(_copy(certificate).issuer_name(certificate.subject), period).sign(authority.key, hashes.SHA256())


def issue(authority: KeyPair, kind: Kind, common_name: str, hosts: Sequence[str], period: Period) -> KeyPair:
    """Issues a certificate for these addresses and host names. Raises PkiError."""
    key = ec.generate_private_key(ec.SECP256R1())
    builder = _leaf(_name(common_name), key.public_key(), _USAGES[kind])
    if hosts:
        builder = builder.add_extension(x509.SubjectAlternativeName(_general_names(hosts)), critical=False)
    return KeyPair(_sign(builder, authority, period), key)


def certify_client(
    authority: KeyPair, common_name: str, key: ec.EllipticCurvePublicKey, period: Period, serial_number: int
) -> x509.Certificate:
    """A client certificate for a key that stays with its owner. Raises PkiError."""
    return _sign(_leaf(_name(common_name), key, _USAGES[Kind.CLIENT]), authority, period, serial_number)


def revocation_list(authority: KeyPair, serial_numbers: Iterable[int]) -> x509.CertificateRevocationList:
    """It has the dates of the authority, so its text depends on no clock."""
    begin, end = describe(authority.certificate).period
    revoked = [x509.RevokedCertificateBuilder(number, begin).build() for number in serial_numbers]
    builder = x509.CertificateRevocationListBuilder(authority.certificate.subject, begin, end, [], revoked)
    return builder.sign(authority.key, hashes.SHA256())


def renew(authority: KeyPair, certificate: x509.Certificate, period: Period) -> x509.Certificate:
    """The same certificate for the same key, valid for longer. Raises PkiError if this authority didn't issue it."""
    if not _is_issued_by(certificate, authority.certificate):
        raise PkiError("the certificate was not issued by this authority")
    return _sign(_copy(certificate), authority, period)


def to_renew(authority: KeyPair, certificates: Sequence[x509.Certificate]) -> x509.Certificate:
    """The certificate of a file that a renewal is meant for: a file with a chain stands for the end of the chain, in
    any order, and a file of authorities for this one."""
    leaves = [each for each in certificates if _kind(each) != Kind.AUTHORITY]
    own = (each for each in leaves or certificates if _is_issued_by(each, authority.certificate))
    return next(own, (leaves or certificates)[0])


def _is_issued_by(certificate: x509.Certificate, issuer: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(issuer)
    except Exception:  # a bad signature, algorithm and name have exceptions of different types
        return False
    return True


def _copy(certificate: x509.Certificate) -> x509.CertificateBuilder:
    """Everything but the issuer, the dates and the serial number."""
    builder = x509.CertificateBuilder().subject_name(certificate.subject).public_key(certificate.public_key())
    for each in certificate.extensions:
        if not isinstance(each.value, x509.AuthorityKeyIdentifier):
            builder = builder.add_extension(each.value, each.critical)
    return builder


def self_signed(common_name: str, hosts: Sequence[str], period: Period) -> KeyPair:
    """A certificate for server and client, signed with its own key instead of an authority's. Raises PkiError."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = _name(common_name)
    builder = _leaf(name, key.public_key(), _USAGES[Kind.PEER])
    builder = builder.add_extension(x509.SubjectAlternativeName(_general_names(hosts)), critical=False)
    certificate = _dated(builder.issuer_name(name), period).sign(key, hashes.SHA256())
    return KeyPair(certificate, key)


def describe(certificate: x509.Certificate) -> Description:
    return Description(
        _kind(certificate),
        _common_name(certificate.subject),
        hosts_of(certificate),
        _common_name(certificate.issuer),
        certificate.serial_number,
        Period(certificate.not_valid_before_utc, certificate.not_valid_after_utc),
    )


def hosts_of(certificate: x509.Certificate) -> tuple[str, ...]:
    """The addresses and host names for which the certificate is valid."""
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return ()
    addresses = names.get_values_for_type(x509.IPAddress)
    return (*names.get_values_for_type(x509.DNSName), *map(str, addresses))


def _kind(certificate: x509.Certificate) -> Kind:
    extensions = certificate.extensions
    try:
        if extensions.get_extension_for_class(x509.BasicConstraints).value.ca:
            return Kind.AUTHORITY
        usages = set(extensions.get_extension_for_class(x509.ExtendedKeyUsage).value)
    except x509.ExtensionNotFound:
        return Kind.UNKNOWN
    return next((kind for kind, needed in _USAGES.items() if usages == set(needed)), Kind.UNKNOWN)


def _common_name(name: x509.Name) -> str:
    values = name.get_attributes_for_oid(NameOID.COMMON_NAME)
    return str(values[-1].value) if values else ""


def _name(common_name: str) -> x509.Name:
    if not 0 < len(common_name) <= MAX_COMMON_NAME or not common_name.isprintable():
        raise PkiError(f"a name must have 1 to {MAX_COMMON_NAME} printable characters: {common_name[:100]!r}")
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])


def _general_names(hosts: Sequence[str]) -> list[x509.GeneralName]:
    return [_general_name(host) for host in dict.fromkeys(hosts)]


def _general_name(host: str) -> x509.GeneralName:
    if address := parse_ip(host):
        return x509.IPAddress(address)
    looks_like_address = host.replace(".", "").isdigit()
    if looks_like_address or len(host) > 253 or not _HOST_NAME.fullmatch(host):
        raise PkiError(f"not an address or host name: {host[:100]!r}")
    return x509.DNSName(host)


def _sign_authority(name: x509.Name, key: ec.EllipticCurvePrivateKey, period: Period) -> x509.Certificate:
    builder = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_key_usage(signs_certificates=True), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )
    return _dated(builder, period).sign(key, hashes.SHA256())


def _leaf(
    name: x509.Name, key: ec.EllipticCurvePublicKey, usages: Sequence[x509.ObjectIdentifier]
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(name)
        .public_key(key)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_key_usage(signs_certificates=False), critical=True)
        .add_extension(x509.ExtendedKeyUsage(usages), critical=False)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
    )


def _sign(
    builder: x509.CertificateBuilder, authority: KeyPair, period: Period, serial_number: int | None = None
) -> x509.Certificate:
    issuer = authority.certificate
    if issuer.not_valid_after_utc <= period.begin:
        raise PkiError("the certificate authority has expired; renew it first")
    identifier = x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(_key_id(authority))
    builder = builder.issuer_name(issuer.subject).add_extension(identifier, critical=False)
    period = Period(period.begin, min(period.end, issuer.not_valid_after_utc))
    return _dated(builder, period, serial_number).sign(authority.key, hashes.SHA256())


def _key_id(authority: KeyPair) -> x509.SubjectKeyIdentifier:
    """That in its certificate, if it can be read: other tools compute it in other ways."""
    try:
        return authority.certificate.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value
    except (x509.ExtensionNotFound, x509.DuplicateExtension, x509.UnsupportedGeneralNameType, ValueError):
        return x509.SubjectKeyIdentifier.from_public_key(authority.key.public_key())


def _dated(
    builder: x509.CertificateBuilder, period: Period, serial_number: int | None = None
) -> x509.CertificateBuilder:
    builder = builder.serial_number(serial_number or x509.random_serial_number())
    return builder.not_valid_before(period.begin).not_valid_after(period.end)


def _key_usage(*, signs_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not signs_certificates,
        key_cert_sign=signs_certificates,
        crl_sign=signs_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )
