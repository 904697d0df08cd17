"""Reads names and dates from a verified certificate, as returned by `ssl.SSLSocket.getpeercert`. Pure functions.

Host names are matched as in RFC 6125 and Go's `x509.Certificate.VerifyHostname`: only subject alternative names count,
and a wildcard replaces exactly the first label.
"""

from __future__ import annotations

import ssl
import sys
from collections.abc import Iterable, Mapping
from typing import Any, TypeVar, cast
from urllib.parse import urlsplit

from cryptography import x509

from etcdpy.base.names.spelling import parse_ip

Certificate = Mapping[str, Any]
Extension = TypeVar("Extension", bound=x509.ExtensionType)


def chain_of(connection: ssl.SSLObject) -> list[x509.Certificate]:
    """The other side's certificate and those of its authorities, up to the trusted one. For a resumed session, which
    has no verification of its own, these are the certificates from the first handshake."""
    return _chain(connection, "get_verified_chain") or shown_by(connection)


def shown_by(connection: ssl.SSLObject) -> list[x509.Certificate]:
    """The certificates that the other side has sent."""
    return _chain(connection, "get_unverified_chain")


def _chain(connection: ssl.SSLObject, method: str) -> list[x509.Certificate]:
    if sys.version_info >= (3, 13):
        return [x509.load_der_x509_certificate(each) for each in getattr(connection, method)()]
    inner = cast(Any, connection)._sslobj  # has the same methods, but they are private before 3.13
    return [x509.load_pem_x509_certificate(each.public_bytes().encode()) for each in getattr(inner, method)() or ()]


def extension(certificate: x509.Certificate, kind: type[Extension]) -> Extension | None:
    """None if it is missing, or if the extensions are encoded in a way that only OpenSSL tolerates."""
    try:
        return certificate.extensions.get_extension_for_class(kind).value
    except (x509.ExtensionNotFound, x509.DuplicateExtension, x509.UnsupportedGeneralNameType, ValueError):
        return None


def has_hosts(certificate: x509.Certificate | None) -> bool:
    names = certificate and extension(certificate, x509.SubjectAlternativeName)
    return any(isinstance(name, x509.DNSName | x509.IPAddress) for name in names or ())


def common_name(certificate: Certificate) -> str:
    """The subject's common name, or "". If there are several, the last one counts, as in Go."""
    pairs = (pair for relative_name in certificate.get("subject", ()) for pair in relative_name)
    return next((value for key, value in reversed(list(pairs)) if key == "commonName"), "")


def expires_at(certificate: Certificate) -> float:
    """The end of its validity, in seconds since the Unix epoch."""
    return float(ssl.cert_time_to_seconds(certificate["notAfter"]))


def host_names(certificate: Certificate) -> list[str]:
    """The addresses and host names for which the certificate is valid."""
    return [value.strip() for kind, value in certificate.get("subjectAltName", ()) if kind in ("DNS", "IP Address")]


def names_host(certificate: Certificate, host: str) -> bool:
    """Whether the certificate is valid for this address or host name."""
    names: Iterable[tuple[str, str]] = certificate.get("subjectAltName", ())
    address = parse_ip(host.strip("[]").partition("%")[0].strip())  # no certificate has a link-local address's zone
    if address is not None:  # OpenSSL's text of an IPv6 address ends in a line feed
        return any(kind == "IP Address" and parse_ip(value.strip()) == address for kind, value in names)
    return any(kind == "DNS" and _matches(value, host) for kind, value in names)


def names_one_of(certificate: Certificate, urls: Iterable[str]) -> bool:
    """Whether the certificate is valid for the host of one of these URLs. That of a Unix socket may be localhost."""
    return any(names_host(certificate, urlsplit(url).hostname or "localhost") for url in urls)


def _matches(pattern: str, host: str) -> bool:
    pattern, host = pattern.lower().rstrip("."), host.lower().rstrip(".")
    if not host or not pattern.startswith("*."):
        return bool(host) and pattern == host
    label, _, rest = host.partition(".")
    return bool(label) and "." in rest and rest == pattern[2:]
