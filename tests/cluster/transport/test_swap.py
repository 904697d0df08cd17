"""A member that runs at a peer's address looks for that peer at its own registered address."""

from unittest.mock import Mock

from cluster.transport.handshake import Identity
from cluster.transport.peer import Peer
from cluster.transport.stats import TransportStats


def test_the_guessed_address_is_not_among_those_that_a_certificate_may_name():
    here = ("https://b.example:2380",)
    parts = dict.fromkeys(("dialler", "random", "on_unreachable", "on_refused"), Mock())
    peer = Peer(2, here, Identity(1, 3, peer_urls=here), stats=TransportStats(), **parts)
    peer.check_swap(("https://c.example:2380",))
    assert peer.urls == here
