"""What the names of a critical instance resolve to."""

import pytest

from tests.etcdpy.registry.dns.judge import DOMAIN, answers
from tests.etcdpy.registry.test_naming import IMAGES, Readers, compose, on


@pytest.mark.parametrize("options", [{}, IMAGES, {"ports": (80, 443)}, {"SERVICE_NAME": "logs-node"}])
def test_health_gates_the_name_of_a_service_but_not_that_of_its_container(options):
    readers = Readers(entries := on(2, "logs-node-2", health="starting", **options, **compose("logs", "node")))
    assert readers.in_dns(f"logs-node-2.{DOMAIN}") == readers.in_dns("logs-node-2", forwards=True) == {2}
    assert not any(readers.in_dns(f"{name}.{DOMAIN}") for name in ("logs-node", "node.logs", "*"))
    readers.put(entries, maintenance="")
    assert readers.in_dns(f"logs-node-2.{DOMAIN}") == set()


@pytest.mark.parametrize("labels", [{}, {"SERVICE_NAME": "web"}])
def test_a_container_name_that_is_also_the_service_name_stays_gated(labels):
    assert Readers(on(1, "web", **labels), on(2, "web", health="unhealthy", **labels)).hosts("web") == {1}


@pytest.mark.parametrize(("health", "details"), [("unhealthy", {}), ("none", {"maintenance": ""})])
def test_a_critical_service_named_ns_does_not_resolve_to_the_dns_server(health, details):
    readers = Readers()
    readers.zone.set_addresses(["10.0.0.53"])
    readers.put(entries := on(1, "NS", health=health), **details)
    assert readers.in_dns(f"ns.{DOMAIN}") == set()
    assert readers.in_dns(*answers(readers.zone, DOMAIN, "NS")) == {53}
    readers.put(dict.fromkeys(entries))
    assert readers.in_dns(f"ns.{DOMAIN}") == {53}
