"""Converts Go's names of cipher suites, which `--cipher-suites` uses as in etcd, to OpenSSL's names.

Only suites with forward secrecy and authenticated encryption are allowed. The suites of TLS 1.3 are always enabled, as
in Go, so their names are accepted and have no effect. Source: Go's crypto/tls/cipher_suites.go, RFC 7905, RFC 5289.
"""

from __future__ import annotations

from collections.abc import Sequence

_TLS_1_2 = {
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256": "ECDHE-ECDSA-AES128-GCM-SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384": "ECDHE-ECDSA-AES256-GCM-SHA384",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-ECDSA-CHACHA20-POLY1305",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305": "ECDHE-ECDSA-CHACHA20-POLY1305",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256": "ECDHE-RSA-AES128-GCM-SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384": "ECDHE-RSA-AES256-GCM-SHA384",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-RSA-CHACHA20-POLY1305",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305": "ECDHE-RSA-CHACHA20-POLY1305",
}
_TLS_1_3 = frozenset(("TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"))
_WEAK_PARTS = ("_RC4_", "_3DES_", "_CBC_", "TLS_RSA_")


def is_weak(name: str) -> bool:
    return name.startswith("TLS_") and any(part in name for part in _WEAK_PARTS)


def is_known(name: str) -> bool:
    return name in _TLS_1_2 or name in _TLS_1_3 or is_weak(name)


def exclude_tls_1_2(names: Sequence[str]) -> bool:
    """Whether this choice leaves no allowed suite for TLS 1.2."""
    return bool(names) and _TLS_1_2.keys().isdisjoint(names)


def openssl_ciphers(names: Sequence[str]) -> str:
    """OpenSSL's names of these suites, in the same order. Without `names`, all allowed suites. Raises ValueError."""
    for name in names:
        if name not in _TLS_1_2 and name not in _TLS_1_3:
            raise ValueError(f"{'insecure' if is_weak(name) else 'unexpected'} TLS cipher suite {name[:100]!r}")
    chosen = [_TLS_1_2[name] for name in names if name in _TLS_1_2]
    return ":".join(dict.fromkeys(chosen or _TLS_1_2.values()))
