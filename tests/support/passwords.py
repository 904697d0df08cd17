"""Passwords in requests."""

from __future__ import annotations

from base64 import b64encode


def basic(user: str, password: str) -> str:
    """The value of an `Authorization` header."""
    return f"Basic {b64encode(f'{user}:{password}'.encode()).decode()}"
