"""A peer is also called at the URLs that it states, because it may have moved."""

from unittest.mock import Mock

import pytest

from cluster.transport.peer import Peer

pytestmark = pytest.mark.plain  # compiled code takes no mock for its statistics

KNOWN = "http://10.0.0.2:2380"


@pytest.mark.parametrize(
    ("stated", "has_moved"),
    [
        ("http://10.0.0.9:2380", True),
        (KNOWN, False),
        ("https://10.0.0.9:2380", False),
        ("http://localhost:2380", False),
    ],
)
def test_only_another_address_is_a_move(stated, has_moved, caplog):
    """Operators drop the flags `--initial-*` after the first start. Then a member states their default."""
    others = {name: Mock() for name in ("identity", "stats", "dialler", "random", "on_unreachable", "on_refused")}
    peer = Peer(2, [KNOWN], **others)
    peer.called_from([stated])
    assert peer.urls == ((KNOWN, stated) if has_moved else (KNOWN,))
    assert ("member update" in caplog.text) == has_moved
