"""Makes a server name its authorities when it asks for a client's certificate, as Go does.

A client with several keys, such as a Java keystore or a browser, chooses one by these names. Without names it may show
any key. With names it shows no key whose issuer is missing. So the list is either complete or empty.
"""

from __future__ import annotations

import ssl
from collections.abc import Iterable
from ctypes import byref, c_char_p, c_int, c_long, c_size_t, string_at
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from cluster.tls.native import Pointer, call, pointer_of

MAX_NAMES_BYTES: Final = 32_000
"""Java refuses a handshake message above 32 KiB, and TLS itself has no room for more than 64 KiB of names."""
_LENGTH_BYTES: Final = 2


def name_authorities(context: ssl.SSLContext, trusted: Iterable[x509.Certificate]) -> None:
    """Raises `native.Unavailable` or ValueError, and then names none."""
    server = pointer_of(context)
    names = dict.fromkeys(map(_authority_name, trusted))
    size = sum(_LENGTH_BYTES + len(name) for name in names)
    if size > MAX_NAMES_BYTES:
        raise ValueError(f"{len(names)} names need {size} bytes, and the limit is {MAX_NAMES_BYTES}: trust fewer")
    decoded = [_decode("d2i_X509_NAME", name) for name in names]
    stack = call("OPENSSL_sk_new_null", returns=Pointer)
    for name in decoded:
        call("OPENSSL_sk_push", stack, name)
    call("SSL_CTX_set_client_CA_list", server, stack)  # the context frees the stack and its names


def _authority_name(trusted: x509.Certificate) -> bytes:
    """The name by which a client finds its key. If the CA file has the client's own certificate, that is its issuer.

    Clients compare bytes. OpenSSL keeps those of the certificate, while `cryptography` would encode the name again."""
    certificate = _decode("d2i_X509", trusted.public_bytes(Encoding.DER))
    try:
        is_authority = call("X509_check_ca", certificate, returns=c_int)
        name = call("X509_get_subject_name" if is_authority else "X509_get_issuer_name", certificate, returns=Pointer)
        der, size = Pointer(), c_size_t()
        call("X509_NAME_get0_der", name, byref(der), byref(size))
        return string_at(der, size.value)
    finally:
        call("X509_free", certificate)
        call("ERR_clear_error")  # or the complaint about an odd extension would fail this thread's next TLS read


def _decode(function: str, der: bytes) -> Pointer:
    decoded: Pointer = call(function, None, byref(c_char_p(der)), c_long(len(der)), returns=Pointer)
    if not decoded:
        call("ERR_clear_error")
        raise ValueError("OpenSSL cannot read one of the certificates")
    return decoded
