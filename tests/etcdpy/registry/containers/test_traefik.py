"""Traefik decides about a whole service by the last `traefik.enable` among the tags of all its instances."""

import pytest

from etcdpy.registry.containers.traefik import tags_by_port


@pytest.mark.parametrize(("label", "tag"), [("True", "true"), ("1", "true"), ("FALSE", "false"), ("yes", "false")])
def test_the_label_that_enables_a_container_has_one_spelling(label, tag):
    """Otherwise, `yes` or `false` in one container would end the routes of the others with the same image."""
    tags = tags_by_port({"traefik.enable": label}, {(80, "tcp"): 8080}, is_named=False)
    assert tags == {(80, "tcp"): [f"traefik.enable={tag}"]}


@pytest.mark.parametrize("label", ["traefik.enabled", "traefik.consulcatalog.connect"])
def test_other_labels_for_the_whole_service_are_left_out(label):
    tags = tags_by_port({"traefik.enable": "true", label: "true"}, {(80, "tcp"): 8080}, is_named=False)
    assert tags == {(80, "tcp"): ["traefik.enable=true"]}


@pytest.mark.parametrize("is_named", [False, True])
@pytest.mark.parametrize(
    "labels",
    [
        {"traefik.udp.routers.u.entrypoints": "udp"},
        {"traefik.udp.routers.u.entrypoints": "udp", "traefik.tcp.routers.t.rule": "HostSNI(`*`)"},
        {"traefik.udp.routers.u.entrypoints": "udp", "traefik.http.services.h.loadbalancer.server.port": "7000"},
        {"traefik.udp.services.u.loadbalancer.server.port": "7000", "traefik.http.routers.h.rule": "Path(`/`)"},
        {"traefik.udp.services.u.loadbalancer.server.port": "7000", "traefik.http.services.h.loadbalancer.x": "y"},
    ],
)
def test_each_protocol_gets_its_own_port(labels, is_named):
    ports = {(7000, "tcp"): 32001, (7000, "udp"): 32002}
    ((instance, tags),) = tags_by_port(labels, ports, is_named=is_named).items()
    for kind in {label.split(".")[1] for label in labels}:
        given = [int(tag.partition("=")[2]) for tag in tags if tag.startswith(f"traefik.{kind}.") and ".port=" in tag]
        assert (given or [ports[instance]]) == [32002 if kind == "udp" else 32001]


def test_a_router_never_gets_the_port_of_another_protocol():
    labels, warnings = {"traefik.udp.routers.u.entrypoints": "udp"}, []
    with pytest.raises(ValueError, match="no UDP port is published"):
        tags_by_port(labels, {(80, "tcp"): 8080}, is_named=True)
    labels["traefik.http.routers.h.rule"] = "x"
    tags = tags_by_port(labels, {(80, "tcp"): 8080}, is_named=True, warn=warnings.append)
    assert (tags, len(warnings)) == ({(80, "tcp"): ["traefik.http.routers.h.rule=x"]}, 1)
