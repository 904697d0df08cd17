"""Forms as in Go. `v2/api/test_parse.py` has the errors that clients see."""

from __future__ import annotations

import pytest

from etcdpy.base.golang.form import FORM, MAX_FORM_BYTES, FormError, parse_form


def test_a_form_has_the_size_limit_of_go() -> None:
    """`--max-request-bytes` may allow larger bodies."""
    with pytest.raises(FormError, match="POST too large"):
        parse_form("", FORM, bytes(MAX_FORM_BYTES + 1))


@pytest.mark.parametrize(
    ("query", "content_type", "body", "form"),
    [
        ("a=1&a=2&&b", None, None, {"a": "1", "b": ""}),
        ("a+b=c%2B+d=e", None, None, {"a b": "c+ d=e"}),
        ("a=1&b=1", f"{FORM.upper()}; charset=utf-8;", b"a=2", {"a": "2", "b": "1"}),
        ("a=1", "text/plain", b"a=2", {"a": "1"}),
        ("", FORM, b"a=\xff%fe", {"a": "\udcff\udcfe"}),
    ],
)
def test_the_first_value_of_a_name_counts_and_the_body_comes_first(
    query: str, content_type: str | None, body: bytes | None, form: dict[str, str]
) -> None:
    assert parse_form(query, content_type, body) == form
