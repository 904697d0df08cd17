"""The choice of the next member, from the known URLs and their failures."""

from __future__ import annotations

import pytest

from etcdpy.client.session import Session


@pytest.mark.parametrize("urls", ["", "127.0.0.1:2379", "ftp://a", "http://", "http://a:2379/path", "http://a:x"])
def test_a_bad_endpoint_is_named(urls: str) -> None:
    with pytest.raises(ValueError, match="endpoint"):
        Session(urls, None, None, 1.0)
