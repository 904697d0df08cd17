"""When URLs mean the same place."""

import itertools
from random import Random
from unittest.mock import Mock

import pytest

from etcdpy.base.names.resolver import DnsError
from etcdpy.base.names.urls import matching

ADDRESSES = {"a": ["2001:db8::1", "10.0.0.1"], "alias": ["10.0.0.1"], "b": ["10.0.0.2"], "loop": ["127.0.0.1"]}


@pytest.mark.parametrize(
    ("one", "other", "is_same"),
    [
        ("http://[2001:0DB8:0000::0001]:1", "http://[2001:db8::1]:1", True),
        ("http://[::ffff:10.0.0.1]:1", "http://10.0.0.1:01", True),
        ("http://[fe80::01%25eth0]:1", "http://[fe80::1%eth0]:1", True),
        ("https://Infra1.Example.com.:1", "https://infra1.example.com:1", True),
        ("http://a:1,http://b:2", "http://b:2,http://a:1", True),
        ("unix://a:1", "unix://a:1", True),
        ("unix://a:1", "unix://A:1", False),
        ("http://a:1", "https://alias:1", False),
        ("http://a:1", "http://alias:2", False),
        ("http://a:1", "http://a:1,http://alias:1", False),
        ("http://localhost:1", "http://loop:1", False),
        ("http://[", "http://a:1", False),
    ],
)
def test_what_the_text_decides_needs_no_dns(one, other, is_same):
    assert matching(one.split(","), [other.split(",")], Mock(side_effect=AssertionError)) == [0] * is_same


@pytest.mark.parametrize(
    ("host", "positions"),
    [("alias", [0, 2]), ("[2001:0db8::01]", [0]), ("10.0.0.2", [1]), ("10.0.0.3", []), ("x" * 70, [])],
)
def test_a_common_address_is_the_same_place(fake_dns, host, positions):
    fake_dns.answers = ADDRESSES
    candidates = [["http://a:1"], ["http://b:1"], ["http://10.0.0.1:1"]]
    found = matching([f"http://{host}:1"], candidates)
    assert set(found) <= set(positions)
    assert bool(found) == bool(positions)


def test_a_failed_look_up_is_retried_and_is_never_a_difference(fake_dns, monkeypatch, caplog):
    monkeypatch.setattr("etcdpy.base.names.urls.QUIET_SECONDS", 0)
    resolve = Mock(side_effect=[DnsError("no a"), ["10.0.0.1"]] * 3 + [["10.0.0.1"]] * 2)
    assert matching(["http://a:1"], [["http://alias:1"]], resolve) == [0]
    assert caplog.messages == ["waiting up to 30 s for DNS: no a"]
    with pytest.raises(DnsError, match=r"DNS.* a\b.*DNS.* alias"):
        matching(["http://a:1"], [["http://alias:1"]], seconds=0.02)


@pytest.mark.parametrize("seed", range(5))
def test_a_verdict_with_failing_names_is_the_true_one(seed):
    dice = Random(seed)
    for _ in range(200):
        truth = {name: f"10.0.0.{dice.randrange(3)}" for name in "abcde"}
        failing = dice.sample("abcde", dice.randrange(3))
        count = dice.randint(1, 2)
        ones, others = ([(name, dice.randint(1, 2)) for name in dice.sample("abcde", count)] for _ in range(2))

        def resolve(host, truth=truth, failing=failing):
            if host in failing:
                raise DnsError(host)
            return [truth[host]]

        urls = [[f"http://{name}:{port}" for name, port in side] for side in (ones, others)]
        try:
            verdict = bool(matching(urls[0], urls[1:], resolve, 0))
        except DnsError:
            assert any(name in failing for name, _ in itertools.chain(ones, others))
        else:
            assert verdict == ({(truth[n], p) for n, p in ones} == {(truth[n], p) for n, p in others})
