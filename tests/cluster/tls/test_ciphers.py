"""Go's names of cipher suites."""

from __future__ import annotations

import pytest

from cluster.tls.ciphers import openssl_ciphers


def test_cipher_suites_have_the_names_of_go() -> None:
    assert openssl_ciphers(
        ["TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", "TLS_AES_128_GCM_SHA256", "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"]
    ) == ("ECDHE-RSA-AES256-GCM-SHA384:ECDHE-ECDSA-AES128-GCM-SHA256")


def test_all_secure_cipher_suites_are_enabled_by_default() -> None:
    assert len(openssl_ciphers([]).split(":")) == 6
    assert openssl_ciphers(["TLS_AES_256_GCM_SHA384"]) == openssl_ciphers([])


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        ("TLS_RSA_WITH_RC4_128_SHA", "insecure"),
        ("TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA", "insecure"),
        ("TLS_RSA_WITH_AES_128_GCM_SHA256", "insecure"),
        ("TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256", "insecure"),
        ("tls_ecdhe_rsa_with_aes_256_gcm_sha384", "unexpected"),
        ("TLS_UNKNOWN", "unexpected"),
        ("AES_CBC_SHA", "unexpected"),
        ("ALL", "unexpected"),
        ("", "unexpected"),
    ],
)
def test_other_cipher_suites_are_an_error(name: str, reason: str) -> None:
    with pytest.raises(ValueError, match=f"^{reason} TLS cipher suite"):
        openssl_ciphers(["TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", name])
