"""Revoked certificates, from certificate revocation lists (CRLs, RFC 5280). Pure functions.

As in etcd 3.4 (pkg/transport: checkCRL), the signature and the age of a list are not checked, and the first certificate
of a chain is looked up only by its serial number. Its authorities are looked up in the lists of their own issuers: the
serial numbers of authorities are small, so several authorities can have the same one.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence

from cryptography import x509

_PEM = re.compile(rb"-----BEGIN X509 CRL-----.+?-----END X509 CRL-----", re.DOTALL)


class Revocations:
    def __init__(self, lists: Iterable[x509.CertificateRevocationList] = ()) -> None:
        # The issuer is read once for each list: it costs far more than an entry, and a reload blocks the member.
        self._lists = [(each.issuer, frozenset(entry.serial_number for entry in each)) for each in lists]
        self.serial_numbers = frozenset(number for _, numbers in self._lists for number in numbers)

    @classmethod
    def read(cls, data: bytes, clean: Callable[[bytes], bytes] = bytes) -> Revocations:
        """`data` has one list in DER format, or any number of lists that `clean` turns into PEM format. Raises
        ValueError."""
        try:
            return cls([x509.load_der_x509_crl(data)])
        except ValueError:
            encoded = _PEM.findall(clean(data))
        if not encoded:
            raise ValueError("no certificate revocation list in PEM or DER format")
        return cls(map(x509.load_pem_x509_crl, encoded))

    def affect(self, chain: Sequence[x509.Certificate]) -> bool:
        """Whether a certificate of the chain is revoked. The chain begins with the certificate of the other side."""
        return any(each.serial_number in self.serial_numbers for each in chain[:1]) or any(map(self.contain, chain[1:]))

    def among(self, authorities: frozenset[x509.Certificate]) -> frozenset[x509.Certificate]:
        """The revoked ones, and those whose issuer is among these, directly or not."""
        revoked = frozenset(filter(self.contain, authorities))
        while True:
            names = {each.subject for each in revoked} - {each.subject for each in authorities - revoked}
            below = {each for each in authorities - revoked if each.issuer in names}
            if not below:
                return revoked
            revoked |= below

    def contain(self, authority: x509.Certificate) -> bool:
        return any(issuer == authority.issuer and authority.serial_number in numbers for issuer, numbers in self._lists)
