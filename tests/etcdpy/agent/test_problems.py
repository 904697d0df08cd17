"""A lasting failure reaches the log and `status`."""

import errno
from unittest.mock import Mock, patch

import pytest

from etcdpy.agent import problems
from etcdpy.agent.problems import Problem
from etcdpy.agent.trust import credentials
from tests.support.agents import soon


@pytest.mark.parametrize("is_normal_at_first", [False, True])
def test_a_problem_lasts_only_while_it_recurs_and_is_logged_once(monkeypatch, caplog, is_normal_at_first):
    monkeypatch.setattr(problems, "monotonic", clock := Mock(return_value=0.0))
    problem = Problem("can't", is_normal_at_first=is_normal_at_first)
    problem.report("full")
    clock.return_value += problems.LASTING_SECONDS
    assert (problem.lasting, not caplog.messages) == (None, is_normal_at_first)
    for _ in range(2):
        with problem.attempt(OSError):
            raise OSError("full")
    assert [problem.lasting] == caplog.messages == ["can't: full"]
    clock.return_value += problems.FORGET_SECONDS
    assert problem.lasting is None


def test_an_unexpected_exception_is_not_swallowed():
    with pytest.raises(KeyError), Problem("can't").attempt(OSError):
        raise KeyError


@pytest.mark.long
def test_status_on_another_host_shows_a_failure_until_it_ends(hosts, monkeypatch):
    async def scenario():
        first = await hosts.first()
        plain = await hosts.join("plain", first)

        async def is_shown(expected):
            return ("No space left" in str((await plain.status()).hosts[0].notes)) == expected

        with patch.object(credentials, "renew_own", side_effect=OSError(errno.ENOSPC, "No space left")):
            await soon(lambda: is_shown(True))
        await soon(lambda: is_shown(False))

    monkeypatch.setattr(problems, "LASTING_SECONDS", 0.1)
    hosts.run(scenario())
