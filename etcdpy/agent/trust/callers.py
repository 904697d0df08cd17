"""Identifies the host behind a certificate that TLS has verified."""

from __future__ import annotations

from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec

from etcdpy.agent.trust import credentials
from etcdpy.base.pki.certificates import describe


class Caller(NamedTuple):
    id: str
    user: str
    """The certificate's common name."""
    key: ec.EllipticCurvePublicKey
    certificate: x509.Certificate

    @property
    def has_member(self) -> bool:
        return self.user == credentials.ROOT


def identify_host(certificate: x509.Certificate | None) -> Caller | None:
    """Returns None for any other certificate, such as an application's, or one from `etcdpyctl pki issue`."""
    if certificate is None:
        return None
    key, user = certificate.public_key(), describe(certificate).common_name
    has_host_name = user == credentials.ROOT or user.startswith(credentials.PLAIN_PREFIX)
    if not has_host_name or not isinstance(key, ec.EllipticCurvePublicKey):
        return None
    id = credentials.host_id(key)
    return Caller(id, user, key, certificate) if certificate.serial_number in credentials.serial_numbers(id) else None
