"""Bare names inside a Compose project. The client is a container of the project `shop`."""

import dns.message
import pytest

from etcdpy.agent.docker.projects import scopes_by_address
from etcdpy.registry.containers.container import Container, Port
from etcdpy.registry.dns.responder import Outside, Responder
from tests.etcdpy.registry.dns.judge import DOMAIN
from tests.etcdpy.registry.test_naming import Readers, compose, on

OWN, STRANGER = on(2, "shop-db-1", **compose("shop", "db")), on(3, "db")
CHOSEN = on(4, "shop-db-1", SERVICE_NAME="db", **compose("shop", "db"))


def hosts(readers, name="db", running=(), stopped=(), **labels):
    app = Container("app", "shop-app-1", "image", addresses={"net": "app"}, labels=compose("shop", "app", **labels))
    scope = scopes_by_address([app, *running], stopped)["app"]
    responder = Responder(readers.zone, forwards=True, is_chosen=readers._view.is_chosen)

    def ask(spelling):
        response = responder.respond_in(scope, dns.message.make_query(spelling, "A").to_wire(), 512)
        answer = () if isinstance(response, Outside) else dns.message.from_wire(response).answer
        assert all(records.name.to_text() == f"{spelling}." for records in answer)
        return {int(one.address.rpartition(".")[2]) for records in answer for one in records}

    assert ask(name) == ask(f"{name.upper()}.{DOMAIN}")
    return ask(name)


@pytest.mark.parametrize("labels", [{}, {"depends_on": "db:service_started:false"}])
def test_a_bare_name_follows_the_projects_service_and_never_reaches_a_stranger(labels):
    readers = Readers(OWN, STRANGER, on(5, "blog-db-1", **compose("blog", "db")))
    assert hosts(readers, **labels) == {2}
    readers.put(on(2, "shop-db-1", health="unhealthy", **compose("shop", "db")))
    assert hosts(readers, **labels) == set()
    readers.put(dict.fromkeys(OWN))
    assert hosts(readers, **labels) == set()
    readers.put(CHOSEN)
    assert hosts(readers, **labels) == {4}


def test_only_a_name_that_is_none_of_the_projects_services_reaches_any_container():
    assert hosts(Readers(STRANGER)) == {3}
    assert hosts(Readers(STRANGER), depends_on="queue,db") == set()


@pytest.mark.parametrize(
    ("labels", "expected"),
    [
        (compose("shop", "db"), set()),
        (compose("shop", "db") | {"SERVICE_NAME": "db"}, {4}),
        (compose("shop", "db", oneoff="True"), {2}),
        (compose("blog", "db"), {2}),
    ],
)
def test_a_stopped_container_keeps_the_name_of_its_service_local(labels, expected):
    stopped, readers = [Container("db", "x", "image", "exited", labels=labels)], Readers(OWN, CHOSEN)
    assert hosts(readers, stopped=stopped) == expected
    assert hosts(readers, "db.shop", stopped=stopped) == {2}


def test_a_project_finds_a_container_name_in_the_cluster_only_while_its_own_container_is_registered():
    db = Container("2", "postgres", "image", ports=(Port(80, "tcp", (("", 80),)),), labels=compose("shop", "db"))
    readers = Readers(on(3, "postgres"))
    assert (hosts(readers, "postgres", running=[db]), hosts(readers, "postgres", stopped=[db])) == ({3}, set())


@pytest.mark.parametrize("health", ["healthy", "unhealthy"])
def test_a_node_that_is_named_like_its_compose_service_is_found_under_a_common_service_name(health):
    node = on(2, "db", health=health, SERVICE_NAME="nodes", **compose("shop", "db"))
    assert hosts(Readers(node), depends_on="db") == {2}
    assert hosts(Readers(OWN, dict.fromkeys(OWN), node, STRANGER)) == {2}
