"""Forms as in Go. `v2/api/test_parse.py` has the errors that clients see."""

from __future__ import annotations

import pytest

from etcdpy.golang.form import FORM, MAX_FORM_BYTES, FormError, parse_form


def test_a_form_has_the_size_limit_of_go() -> None:
    """`--max-request-bytes` may allow larger bodies."""
    with pytest.raises(FormError, match="POST too large"):
        parse_form("", FORM, bytes(MAX_FORM_BYTES + 1))
