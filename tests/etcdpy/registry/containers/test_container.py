"""What the registrar reads from Docker's description of a container."""

from __future__ import annotations

import pytest

from etcdpy.registry.containers.container import Container, Port, read_container

INSPECTED = {
    "Id": "0123" * 16,
    "Name": "/web",
    "Config": {
        "Image": "web:1.0",
        "Env": ["SERVICE_NAME=a=b", "PATH=/bin", "SERVICE_UNSET", "KUBERNETES_SERVICE_HOST=10.0.0.1"],
        "Labels": {"SERVICE_TAGS": "a"},
        "ExposedPorts": {"53/udp": {}, "53": {}},
        "StopSignal": "SIGQUIT",
        "StopTimeout": 0,
    },
    "HostConfig": {"NetworkMode": "default"},
    "State": {"Status": "running", "StartedAt": "2026-12-17T19:41:15.667026363Z", "Health": {"Status": "healthy"}},
    "NetworkSettings": {
        "Ports": {
            "80/tcp": [{"HostIp": "0.0.0.0", "HostPort": "8080"}, {"HostIp": "::", "HostPort": "81"}],
            "53/udp": None,
        },
        "Networks": {
            "bridge": {"IPAddress": "172.17.0.2", "GlobalIPv6Address": "fd00::2"},
            "six": {"IPAddress": "", "GlobalIPv6Address": "fd00::6"},
            "none": {"IPAddress": ""},
        },
    },
}


def test_the_answer_of_docker() -> None:
    assert read_container(INSPECTED) == Container(
        "0123" * 16,
        "web",
        "web:1.0",
        "running",
        "healthy",
        0,
        "default",
        (Port(53), Port(53, "udp"), Port(80, "tcp", (("0.0.0.0", 8080), ("::", 81)))),
        {"bridge": "172.17.0.2", "six": "fd00::6"},
        {"SERVICE_NAME": "a=b"},
        {"SERVICE_TAGS": "a"},
        1797536475,
        frozenset({3, 9}),
        0.0,
        ipv6={"bridge": "fd00::2"},
    )


def test_a_container_that_never_ran_has_no_lists_and_no_time_of_its_start() -> None:
    config = {"Image": "web", "Env": None, "Labels": None, "ExposedPorts": None}
    state = {"Status": "created", "StartedAt": "0001-01-01T00:00:00Z", "Health": None}
    found = read_container({"Id": "1", "Name": "/a", "Config": config, "State": state, "NetworkSettings": None})
    assert found == Container("1", "a", "web", "created", network_mode="default", stop_seconds=10)


@pytest.mark.parametrize("status", ["created", "restarting", "removing", "exited", "dead"])
def test_a_container_that_neither_runs_nor_is_paused(status: str) -> None:
    assert not Container("1", "web", "web:1.0", status).runs


@pytest.mark.parametrize(
    ("text", "number"), [("", 15), ("10", 10), ("int", 2), ("SIGWINCH", 28), ("SIGRTMIN+3", 37), ("nonsense", 15)]
)
def test_the_signal_that_stops_a_container(text: str, number: int) -> None:
    config = {**INSPECTED["Config"], "StopSignal": text}  # type: ignore[dict-item]
    assert read_container({**INSPECTED, "Config": config}).stop_signals == {9, number}


@pytest.mark.parametrize(("code", "has_failed"), [(0, False), (1, True), (127, True), (137, False), (143, False)])
def test_the_exit_code_of_a_failure(code: int, has_failed: bool) -> None:
    assert Container("1", "web", "web:1.0", status="exited", exit_code=code).has_failed == has_failed
    assert not Container("1", "web", "web:1.0", exit_code=code).has_failed, "it runs again"


def test_a_container_may_use_the_network_of_its_host() -> None:
    assert read_container({**INSPECTED, "HostConfig": {"NetworkMode": "host"}}).network_mode == "host"
