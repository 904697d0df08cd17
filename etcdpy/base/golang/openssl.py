"""Makes OpenSSL read files and verify certificates as Go does. It needs only the standard library, so members and
the client have the same rules."""

from __future__ import annotations

import os
import re
import ssl
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

from etcdpy.base.golang.pem import for_openssl

File = str | os.PathLike[str]

_VERSION_3 = bytes.fromhex("a003020102")
_BASIC_CONSTRAINTS = bytes.fromhex("0603551d13")
"""How these parts of a certificate are encoded in DER."""


def trust(context: ssl.SSLContext, ca_file: File | None) -> None:
    """Trusts each certificate of the file, also an intermediate authority or the other side's own certificate. Without
    a file, it trusts the system's authorities. A common name is no host name. Raises ValueError."""
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.hostname_checks_common_name = False
    if ca_file is None:
        is_server = context.protocol == ssl.PROTOCOL_TLS_SERVER
        context.load_default_certs(ssl.Purpose.CLIENT_AUTH if is_server else ssl.Purpose.SERVER_AUTH)
        return
    with _as_value_error(), for_openssl(ca_file) as path:
        context.load_verify_locations(path)
    # OpenSSL lets a trusted certificate issue others if only its key usage says so. Go demands basic constraints.
    if any(_VERSION_3 in der[:16] and _BASIC_CONSTRAINTS not in der for der in context.get_ca_certs(binary_form=True)):
        context.verify_flags |= ssl.VERIFY_X509_STRICT


def show(
    context: ssl.SSLContext, cert_file: File, key_file: File | None, password: Callable[[], str] | None = None
) -> None:
    """Shows this certificate to the other side. Without `key_file`, the key is in `cert_file`. Raises ValueError."""
    with _as_value_error(), ExitStack() as stack:
        cert = stack.enter_context(for_openssl(cert_file))
        key = None if key_file is None or key_file == cert_file else stack.enter_context(for_openssl(key_file))
        context.load_cert_chain(cert, key, password)


def describe(error: Exception) -> str:
    """The error's text. For OpenSSL's errors, without the name of the library and the line of its source."""
    if not isinstance(error, ssl.SSLError):
        return str(getattr(error, "strerror", None) or error)
    text = re.sub(r"^\[[^\]]*\] | ?\(_ssl\.c:\d+\)$", "", str(error))
    return next((f"{text} ({hint})" for part, hint in _HINTS.items() if part in text), text)


_HINTS = {
    "certificate purpose": "it needs the key usage digitalSignature, and the extended key usage clientAuth to call"
    " or serverAuth to serve",
    "key too small": "an RSA key needs at least 2048 bits",
    "key too weak": "an RSA key needs at least 2048 bits",
    "md too weak": "it is signed with SHA-1 or MD5",
    "digest algorithm too weak": "it is signed with SHA-1 or MD5",
    "unable to get local issuer": "its authority is not in the CA file",
    "invalid CA certificate": "its issuer lacks basicConstraints CA:TRUE",
    "Key Identifier": "it is needed because a certificate in the CA file may sign, but lacks basicConstraints",
    "alert unknown ca": "the other side does not trust our certificate",
    "wrong version number": "the other side does not speak TLS",
    "PEM lib": "the certificate or the private key is missing or damaged",
}


@contextmanager
def _as_value_error() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise ValueError(describe(error)) from None
