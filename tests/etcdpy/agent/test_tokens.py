from dataclasses import replace

import pytest
from hypothesis import given, seed, settings
from hypothesis import strategies as st

from etcdpy.agent.errors import AgentError
from etcdpy.agent.trust.credentials import AUTHORITY_PERIOD
from etcdpy.agent.trust.tokens import Token, make_token, verify_token
from etcdpy.base.pki.certificates import make_authority

AUTHORITY = make_authority("a", AUTHORITY_PERIOD)
TOKEN = make_token(AUTHORITY, 7, 2000, is_for_member=False)


def test_a_token_is_valid_until_its_expiry_and_never_shows_its_secret():
    assert Token.parse(f" {TOKEN.text}\n") == TOKEN
    verify_token(TOKEN, AUTHORITY, 7, 1999.9)
    with pytest.raises(AgentError, match="expired at 1970-01-01 00:33 UTC"):
        verify_token(TOKEN, AUTHORITY, 7, 2000)
    assert TOKEN.secret not in f"{TOKEN} {TOKEN!r} {TOKEN.digest}"


@pytest.mark.parametrize(
    ("token", "generation"),
    [
        (replace(TOKEN, is_for_member=True), 7),
        (replace(TOKEN, expiry=2001), 7),
        (TOKEN, 8),
        (
            replace(
                make_token(make_authority("a", AUTHORITY_PERIOD), 7, 2000, is_for_member=False),
                authority=TOKEN.authority,
            ),
            7,
        ),
    ],
    ids=["role", "expiry", "generation", "authority"],
)
def test_the_secret_fits_only_what_it_was_made_for(token, generation):
    with pytest.raises(AgentError, match="is wrong"):
        verify_token(token, AUTHORITY, generation, 0)


@seed(1)
@settings(max_examples=50)
@given(st.integers(0, len(TOKEN.text) - 1), st.sampled_from(["", "0", "f", "-", "é", "00"]))
def test_any_damage_is_refused_without_the_text(place, letters):
    text = TOKEN.text[:place] + letters + TOKEN.text[place + 1 :]
    if text != TOKEN.text:
        with pytest.raises(AgentError) as refusal:
            verify_token(Token.parse(text), AUTHORITY, 7, 0)
        assert text[-20:] not in str(refusal.value)


@pytest.mark.parametrize("pasted", ["{}{}\r\n", '"{}{}"', " '{}{}' ", "{}\n  {}", "`{}{}`"])
def test_a_token_survives_quotes_and_the_line_break_of_a_terminal(pasted):
    token = Token(False, "0" * 64, 1, "f" * 32)
    assert Token.parse(pasted.format(token.text[:80], token.text[80:])) == token
