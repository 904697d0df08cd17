from __future__ import annotations

import pytest

from etcdpy.registry.dns.address import Address


@pytest.mark.parametrize(
    ("text", "expected"),
    [("10.0.0.1", "10.0.0.1:53"), ("::1", "[::1]:53"), ("[::1]", "[::1]:53"), ("[::1]:65535", "[::1]:65535")],
)
def test_the_default_port_is_53(text: str, expected: str) -> None:
    assert str(Address.parse(text)) == expected


@pytest.mark.parametrize("text", ["name:53", "10.0.0.1:65536", "10.0.0.1:-1", "10.0.0.1:\N{FULLWIDTH DIGIT ONE}"])
def test_an_invalid_address_is_named(text: str) -> None:
    with pytest.raises(ValueError, match=f"'{text}': expected an IP address and a port"):
        Address.parse(text)
