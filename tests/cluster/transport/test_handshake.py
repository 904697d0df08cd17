from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cluster.transport.handshake import (
    MAX_STATED_URLS,
    MAX_VERSION_CHARACTERS,
    Identity,
    Refusal,
    check,
    request_headers,
    stated_urls,
    stated_version,
)

US = Identity(cluster_id=0xAB, member_id=2, version="1.0")
KNOWN = {1, 3}
REMOVED = {9}


def call(cluster_id: int = 0xAB, sender: int = 1, to: int = 2) -> dict[str, str]:
    return request_headers(Identity(cluster_id, sender, "1.0"), to)


@given(st.integers(1, 2**64 - 1), st.integers(1, 2**64 - 1), st.integers(1, 2**64 - 1))
def test_the_receiver_accepts_the_headers_of_the_sender(cluster_id: int, sender: int, to: int) -> None:
    headers = request_headers(Identity(cluster_id, sender), to)
    assert check(headers, Identity(cluster_id, to), {sender}, ()) == sender


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        (call(cluster_id=0xAC), 412),
        (call(to=3), 412),
        (call(sender=9), 410),
        (call(sender=4), 404),
        (call(sender=2), 404),  # the receiver's own id
        (call(sender=9, cluster_id=0xAC), 412),  # "removed" is only an answer to members of this cluster
        ({**call(), "X-Raft-Protocol": "2"}, 412),
        ({}, 400),
    ],
)
def test_rejected_headers(headers: dict[str, str], status: int) -> None:
    verdict = check(headers, US, KNOWN, REMOVED)
    assert isinstance(verdict, Refusal)
    assert verdict.status == status


@pytest.mark.parametrize("name", ["X-Etcd-Cluster-ID", "X-Server-From", "X-Raft-To", "X-Raft-Protocol"])
def test_required_headers(name: str) -> None:
    headers = call()
    del headers[name]
    verdict = check(headers, US, KNOWN, REMOVED)
    assert isinstance(verdict, Refusal)
    assert verdict.status == 400


@pytest.mark.parametrize("text", ["", "-1", "+1", " 1", "1 ", "0x1", "1_0", "\u0661", "1" * 17, "A", "g", "1\x00"])
def test_ids_must_be_lower_case_hexadecimal(text: str) -> None:
    verdict = check({**call(), "X-Server-From": text}, US, KNOWN | {0xA, 0x10}, REMOVED)
    assert isinstance(verdict, Refusal)
    assert verdict.status == 400


def test_an_unknown_member_that_states_its_urls_passes_the_check() -> None:
    unknown = Identity(US.cluster_id, 9, "1.0", ("https://a:2380", "https://b:2380"))
    headers = request_headers(unknown, US.member_id)
    assert check(headers, US, {1}, ()) == 9
    assert stated_urls(headers) == unknown.peer_urls
    assert check(headers, US, {1}, {9}) == Refusal(410, "the member has been permanently removed from the cluster")


def test_only_a_part_of_what_a_caller_states_is_kept() -> None:
    headers = request_headers(Identity(1, 1, "9" * 1000, ("http://a:1",) * 100), 2)
    assert (len(stated_urls(headers)), len(stated_version(headers))) == (MAX_STATED_URLS, MAX_VERSION_CHARACTERS)


def test_an_id_may_contain_every_digit() -> None:
    assert check(call(sender=0xFEDCBA9876543210), US, {0xFEDCBA9876543210}, ()) == 0xFEDCBA9876543210
