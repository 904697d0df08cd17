"""An authority for tests. It issues and revokes any certificate, also invalid ones."""

from __future__ import annotations

import datetime
import inspect
import ipaddress
import ssl
from pathlib import Path
from typing import Any, NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from cluster.tls.contexts import TlsConfig

PEM = serialization.Encoding.PEM
HOUR = datetime.timedelta(hours=1)
SIGNS = x509.KeyUsage(
    False, False, False, False, False, key_cert_sign=True, crl_sign=True, encipher_only=False, decipher_only=False
)
SERVER = (ExtendedKeyUsageOID.SERVER_AUTH,)
CLIENT = (ExtendedKeyUsageOID.CLIENT_AUTH,)
BOTH_ENDS = SERVER + CLIENT


class Issued(NamedTuple):
    cert_file: Path
    key_file: Path
    serial_number: int

    @property
    def files(self) -> tuple[str, str]:
        return str(self.cert_file), str(self.key_file)


class Authority:
    """With a `parent` it is an intermediate authority: the files of its certificates contain its own certificate,
    too. Without `profile`, its certificates lack extensions that RFC 5280 demands, as those of many older tools do."""

    def __init__(
        self,
        folder: Path,
        name: str = "ca",
        days: float = 30,
        parent: Authority | None = None,
        profile: bool = True,
    ) -> None:
        self.folder, self.name, self.parent, self._profile = folder, name, parent, profile
        self._key = ec.generate_private_key(ec.SECP256R1())
        self._revoked: list[int] = []
        folder.mkdir(exist_ok=True)
        self.path = folder / f"authority-{name}.pem"
        self.crl = folder / f"authority-{name}.crl"
        signer = parent or self
        builder = signer._builder(name, self._key.public_key(), days=days)
        builder = builder.add_extension(x509.BasicConstraints(True, None), critical=True)
        if profile:
            builder = builder.add_extension(SIGNS, critical=True)
        certificate = builder.sign(signer._key, hashes.SHA256())
        self.serial_number = certificate.serial_number
        self.pem = certificate.public_bytes(PEM)
        self.path.write_bytes(self.pem)

    def _builder(
        self, name: str, key: ec.EllipticCurvePublicKey, *, days: float, since: datetime.timedelta = -HOUR
    ) -> x509.CertificateBuilder:
        now = datetime.datetime.now(datetime.UTC)
        builder = (
            x509.CertificateBuilder(_subject(self.name), _subject(name), key, x509.random_serial_number())
            .not_valid_before(now + since)
            .not_valid_after(now + datetime.timedelta(days=days))
        )
        if not self._profile:
            return builder
        signer = x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key())
        owner = x509.SubjectKeyIdentifier.from_public_key(key)
        return builder.add_extension(signer, critical=False).add_extension(owner, critical=False)

    def issue(
        self,
        name: str,
        hosts: tuple[str, ...] = ("127.0.0.1",),
        usages: tuple[x509.ObjectIdentifier, ...] = BOTH_ENDS,
        days: float = 1,
        since: datetime.timedelta = -HOUR,
        extensions: tuple[x509.ExtensionType, ...] = (),
    ) -> Issued:
        """Writes NAME.pem and NAME-key.pem, and replaces existing files. `name` is the common name; it may be empty."""
        key = ec.generate_private_key(ec.SECP256R1())
        builder = self._builder(name, key.public_key(), days=days, since=since)
        builder = builder.add_extension(x509.ExtendedKeyUsage(usages), critical=False)
        if hosts:
            builder = builder.add_extension(x509.SubjectAlternativeName(list(map(_host, hosts))), critical=not name)
        for extension in extensions:
            builder = builder.add_extension(extension, critical=False)
        certificate = builder.sign(self._key, hashes.SHA256())
        issued = Issued(self.folder / f"{name}.pem", self.folder / f"{name}-key.pem", certificate.serial_number)
        private = serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        issued.key_file.write_bytes(key.private_bytes(PEM, *private))
        issued.cert_file.write_bytes(certificate.public_bytes(PEM) + (self.pem if self.parent else b""))
        return issued

    def misused(self, issued: Issued) -> Authority:
        """Signs with the key of a certificate that is no authority."""
        signer = Authority(self.folder / "misused", issued.cert_file.stem, profile=False)
        signer._key = serialization.load_pem_private_key(issued.key_file.read_bytes(), None)
        return signer

    def expired(self, name: str) -> Issued:
        return self.issue(name, days=-1 / 48, since=-2 * HOUR)

    def not_yet_valid(self, name: str) -> Issued:
        return self.issue(name, since=HOUR)

    def client(self, issued: Issued | None = None) -> ssl.SSLContext:
        """The TLS settings of a client that trusts this authority and shows this certificate."""
        context = ssl.create_default_context(cafile=self.path)
        if issued is not None:
            context.load_cert_chain(*issued.files)
        return context

    def revoke(self, *issued: Issued | Authority, encoding: serialization.Encoding = PEM) -> Path:
        """Adds the certificates to the revocation list and writes the list. Returns its path."""
        now = datetime.datetime.now(datetime.UTC)
        self._revoked += [each.serial_number for each in issued]
        builder = x509.CertificateRevocationListBuilder(_subject(self.name), now - HOUR, now + HOUR)
        for serial in self._revoked:
            entry = x509.RevokedCertificateBuilder(serial, now - HOUR).build()
            builder = builder.add_revoked_certificate(entry)
        self.crl.write_bytes(builder.sign(self._key, hashes.SHA256()).public_bytes(encoding))
        return self.crl

    def tls_config(self, issued: Issued, **changes: Any) -> TlsConfig:
        """Mutual TLS with this certificate. It trusts this authority."""
        config = TlsConfig(*issued.files, str(self.path), verify_clients=True)
        return config._replace(**changes)


def key_usage(*names: str) -> x509.KeyUsage:
    known = inspect.signature(x509.KeyUsage).parameters
    return x509.KeyUsage(**{name: name in names for name in known})


def _subject(name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)] if name else [])


def _host(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host)
