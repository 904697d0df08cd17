"""A stranger's claim is checked at its URLs, and the number of such questions is bounded."""

from unittest.mock import Mock

import pytest

from cluster.members.membership import Member
from cluster.transport.introduction import Introduction
from cluster.transport.strangers import MAX_OPEN, Strangers

CLAIM = Introduction(1, 1, 0, 77, 0, 0)


def test_with_certificates_only_a_tls_url_of_the_callers_own_host_is_asked():
    dialler = Mock(uses_certificates=True, identifies=lambda certificate, urls, remote: "//own:" in urls[0])
    caller = Member(9, "", ("http://own:1", "https://other:1", "https://own:1"))
    Strangers(dialler, ask := Mock()).hear(Mock(), caller, CLAIM, {"subject": ()}, "10.0.0.9")
    assert ask.call_args.args[0].peer_urls == ("https://own:1",)


def test_each_address_has_one_open_question_and_all_have_a_limit():
    strangers, check = Strangers(Mock(uses_certificates=False), ask := Mock()), Mock()

    def hear(remote):
        strangers.hear(check, Member(9, "", ("http://a:1",)), CLAIM, None, remote)

    for number in range(4 * MAX_OPEN):
        hear(str(number // 2))
    assert ask.call_count == MAX_OPEN
    ask.call_args_list[0].args[1](None)
    hear("0")
    assert ask.call_count == MAX_OPEN + 1
    check.hear_stranger.assert_not_called()


@pytest.mark.parametrize(("uses", "certificate"), [(True, {"subject": ()}), (True, None), (False, {"subject": ()})])
def test_only_a_checked_certificate_verifies_a_caller(uses, certificate):
    caller = Member(9, "", ("https://own:1",))
    Strangers(Mock(uses_certificates=uses), ask := Mock()).hear(check := Mock(), caller, CLAIM, certificate, "10.0.0.9")
    ask.call_args.args[1](Mock())
    assert check.hear_stranger.call_args.kwargs == {"is_verified": bool(uses and certificate)}
