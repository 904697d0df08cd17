"""The choice of the next member, from the known URLs and their failures."""

from __future__ import annotations

import pytest

from etcdpy.client.endpoints import Endpoint, Endpoints
from etcdpy.client.session import Session


@pytest.mark.parametrize("urls", ["", "127.0.0.1:2379", "ftp://a", "http://", "http://a:2379/path", "http://a:x"])
def test_a_bad_endpoint_is_named(urls: str) -> None:
    with pytest.raises(ValueError, match="endpoint"):
        Session(urls, None, None, 1.0)


def urls(endpoints: Endpoints) -> set[str]:
    return {one.url for one in endpoints.known}


def test_a_url_has_a_host_and_a_port() -> None:
    found = [Endpoint(url) for url in ("http://a/", "https://a", "https://[::1]:2379")]
    assert [(one.url, one.name, one.host, one.port, one.is_tls) for one in found] == [
        ("http://a", "a", "a", 80, False),
        ("https://a", "a", "a", 443, True),
        ("https://[::1]:2379", "[::1]:2379", "::1", 2379, True),
    ]


def test_urls_may_be_one_text_but_have_no_password() -> None:
    assert urls(Endpoints("http://a , http://b")) == {"http://a", "http://b"}
    for wrong in ([], ["http://root:secret@a"]):
        with pytest.raises(ValueError, match="endpoint"):
            Endpoints(wrong)


def test_clients_with_the_same_list_begin_with_different_members() -> None:
    assert len({Endpoints("http://a,http://b").known[0].url for _ in range(100)}) == 2


def test_the_backoff_doubles_up_to_a_limit_until_the_member_answers() -> None:
    endpoint = Endpoint("http://a")
    for _ in range(2):
        for longest in (0.1, 0.2, 0.4, 0.8, *[1.0] * 2000):
            endpoint.claim(100.0)
            endpoint.failed(100.0)
            endpoint.failed(100.0)
            assert [endpoint.is_due(100 + part * longest, 9) for part in (0.49, 1.01)] == [False, True]
        assert endpoint.is_due(100.2, 0.1), "for a caller with a short timeout"
        endpoint.answered()
        assert endpoint.is_due(100.0, 9)


def test_the_member_that_answered_is_chosen_until_it_fails() -> None:
    endpoints = Endpoints("http://a,http://b")
    first, second = endpoints.known
    endpoints.answered(second)
    assert endpoints.choose() is second
    second.failed(100.0)
    assert endpoints.choose() is first
    first.failed(100.1)
    assert endpoints.choose() is second, "its failure is longer ago"
    assert endpoints.choose([second]) is first
    assert endpoints.choose([first, second]) is None


def test_a_given_url_comes_before_a_learned_one_unless_it_has_failed() -> None:
    endpoints = Endpoints("http://a,http://b")
    endpoints.learn(["http://c"])
    first, second, learned = endpoints.known
    assert endpoints.choose([first]) is second
    second.failed(100.0)
    assert endpoints.choose([first]) is learned


def test_learned_urls_are_replaced_and_given_ones_stay() -> None:
    endpoints = Endpoints("http://a")
    endpoints.learn(["nonsense", "http://a", "http://b", "http://c", "https://d"])
    assert [one.url for one in endpoints.known] == ["http://a", "http://b", "http://c"]
    _, b, c = endpoints.known
    b.failed(100.0)
    endpoints.forget(c)
    assert urls(endpoints) == {"http://a", "http://b"}
    endpoints.learn(["http://b"])
    assert endpoints.known[1].failures == 1
    endpoints.learn([])
    assert urls(endpoints) == {"http://a"}


def test_one_given_url_with_tls_forbids_learned_ones_without() -> None:
    endpoints = Endpoints("http://a,https://b")
    endpoints.learn(["http://c", "https://d"])
    assert urls(endpoints) == {"http://a", "https://b", "https://d"}
