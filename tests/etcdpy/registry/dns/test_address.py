from __future__ import annotations

import socket

import pytest

from etcdpy.registry.dns.address import Address


@pytest.mark.parametrize(
    ("text", "expected"),
    [("10.0.0.1", "10.0.0.1:53"), ("::1", "[::1]:53"), ("[0::1]", "[::1]:53"), ("[::1]:65535", "[::1]:65535")],
)
def test_the_default_port_is_53(text: str, expected: str) -> None:
    assert str(Address.parse(text)) == expected


def test_an_ipv4_address_with_a_port() -> None:
    assert Address.parse("10.0.0.1:8600") == ("10.0.0.1", 8600)


@pytest.mark.parametrize("text", ["name:53", "10.0.0.1:65536", "10.0.0.1:-1", "10.0.0.1:\N{FULLWIDTH DIGIT ONE}"])
def test_an_invalid_address_is_named(text: str) -> None:
    with pytest.raises(ValueError, match=f"'{text}': expected an IP address and a port"):
        Address.parse(text)


def test_the_addresses_of_this_host_are_its_own_also_if_the_port_is_in_use() -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as other:
        other.bind(("127.0.0.1", 0))
        assert Address(*other.getsockname()).is_own
    assert Address("::1", 53).is_own
    assert not Address("fe80::1", 53).is_own, "without an interface, no host can use it"


def test_the_addresses_that_stand_for_all_others() -> None:
    assert [Address(host, 53).is_any for host in ("0.0.0.0", "::", "127.0.0.1", "::1")] == [True, True, False, False]
