"""The agent's DNS server is no open resolver."""

from functools import partial
from unittest.mock import Mock

import dns.message
import dns.rcode
import pytest

from etcdpy.registry.dns.nearby import is_nearby
from etcdpy.registry.dns.responder import Responder
from etcdpy.registry.dns.server import Server
from tests.etcdpy.registry.dns.judge import zone_with

OWN = "11.0.0.1"
ZONE = zone_with({"web/1": "10.0.0.1:80", "db/1": {"host": "db.example.org"}})


def outcome(name, client):
    """The server gets the packet from a mock, so nothing is sent to these addresses."""
    forwarder, port = Mock(), Mock()
    port.recvfrom.side_effect = [(dns.message.make_query(name, "A").to_wire(), (client, 5353)), BlockingIOError]
    Server(Responder(ZONE, forwards=True), forwarder, None, partial(is_nearby, [OWN]))._receive(port)
    if forwarder.forward.called:
        return "forwarded"
    return dns.rcode.to_text(dns.message.from_wire(port.sendto.call_args.args[0]).rcode())


@pytest.mark.parametrize("client", [OWN, "172.17.0.2", "127.0.0.1", "100.64.0.1", "fd00::2", "fe80::2%eth0"])
def test_containers_and_the_host_itself_get_other_names(client):
    assert outcome("example.org", client) == "forwarded"


@pytest.mark.parametrize("client", ["11.0.0.2", "2600::1"])
def test_the_internet_gets_only_the_names_of_the_domain(client):
    assert outcome("example.org", client) == "REFUSED"
    assert outcome("web.services.internal", client) == "NOERROR"
    assert outcome("db.services.internal", client) == "forwarded"
