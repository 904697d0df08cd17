"""Names the flags that fix a certificate error. The clients report only OpenSSL's reason, as a string."""

from __future__ import annotations

from typing import Final

_ADVICE: Final = {
    "certificate verify failed": (
        "Pass the cluster's CA certificate with --cacert FILE, and use an endpoint that the member's certificate names."
    ),
    "the server refused our certificate": "Pass a client certificate from the cluster's CA with --cert and --key.",
}


def with_tls_advice(message: str) -> str:
    """Append advice to the message of a certificate error. Other messages are returned unchanged."""
    for symptom, advice in _ADVICE.items():
        if symptom in message and advice not in message:
            return f"{message.rstrip()}{_separator(message)}{advice}"
    return message


def _separator(message: str) -> str:
    """An error of one line stays one line."""
    if "\n" in message:
        return "\n"
    return " " if message.endswith(".") else ". "
