"""Names in certificates."""

from __future__ import annotations

from typing import Any

import pytest

from cluster.tls.certificate import common_name, names_host, names_one_of

CERTIFICATE = {
    "subject": ((("commonName", "first"),), (("organizationName", "o"), ("commonName", "10.1.1.1"))),
    "subjectAltName": (
        ("DNS", "Infra1.example"),
        ("DNS", "*.cluster.example"),
        ("DNS", "*"),
        ("DNS", "*.com"),
        ("DNS", "in*a.example"),
        ("DNS", "10.0.0.7"),
        ("IP Address", "10.0.0.1"),
        ("IP Address", "2001:DB8:0:0:0:0:0:1\n"),
        ("URI", "spiffe://infra9.example"),
    ),
}


@pytest.mark.parametrize(
    "host",
    [
        "infra1.example",
        "INFRA1.EXAMPLE",
        "infra1.example.",
        "a.cluster.example",
        "10.0.0.1",
        "2001:db8::1",
        "2001:db8::1%eth0",
    ],
)
def test_hosts_for_which_a_certificate_is_valid(host: str) -> None:
    assert names_host(CERTIFICATE, host)


@pytest.mark.parametrize(
    "host",
    [
        "",
        ".",
        "example",
        "infra2.example",
        "x.infra1.example",
        "a.b.cluster.example",
        ".cluster.example",
        "cluster.example",
        "evil.com",
        "localhost",
        "infra.example",
        "10.0.0.7",  # an address that is written as a DNS name doesn't count
        "10.1.1.1",  # neither does an address in the common name
        "first",
        "10.0.0.10",
        "2001:db8::2",
        "infra9.example",
    ],
)
def test_hosts_for_which_a_certificate_is_invalid(host: str) -> None:
    assert not names_host(CERTIFICATE, host)


def test_a_certificate_needs_only_one_of_the_members_urls() -> None:
    assert names_one_of(CERTIFICATE, ["https://10.9.9.9:2380", "https://[2001:db8::1]:2380"])
    assert not names_one_of(CERTIFICATE, ["https://10.9.9.9:2380", "https://[2001:db8::2]:2380"])
    assert not names_one_of(CERTIFICATE, [])
    assert not names_one_of({}, ["https://10.0.0.1:2380"])


@pytest.mark.parametrize(
    ("certificate", "name"), [(CERTIFICATE, "10.1.1.1"), ({}, ""), ({"subject": ((("organizationName", "o"),),)}, "")]
)
def test_the_last_common_name_counts_as_in_go(certificate: dict[str, Any], name: str) -> None:
    assert common_name(certificate) == name


def test_a_name_of_another_kind_is_no_host_name() -> None:
    assert not names_host({"subjectAltName": [("email", "one.example"), ("URI", "one.example")]}, "one.example")


def test_a_name_in_a_certificate_may_end_with_a_dot() -> None:
    assert names_host({"subjectAltName": (("DNS", "infra1.example."),)}, "infra1.example")


def test_an_empty_name_in_a_certificate_is_not_valid_for_a_url_without_a_host() -> None:
    assert not names_one_of({"subjectAltName": (("DNS", "."),)}, ["https://"])
