"""What the registrar reads from Docker's description of a container."""

from __future__ import annotations

import pytest

from etcdpy.registry.containers.container import Container, Port, read_container

INSPECTED = {
    "Id": "0123",
    "Name": "/web",
    "Config": {
        "Image": "web:1.0",
        "Env": ["SERVICE_NAME=a=b", "PATH=/bin"],
        "Labels": None,
        "ExposedPorts": {"80/tcp": {}, "53/udp": {}},
        "StopSignal": "SIGQUIT",
        "StopTimeout": 3,
    },
    "HostConfig": {"NetworkMode": "default"},
    "State": {"Status": "running", "StartedAt": "2026-12-17T19:41:15.667026363Z", "Health": {"Status": "healthy"}},
    "NetworkSettings": {
        "Ports": {"80/tcp": [{"HostIp": "0.0.0.0", "HostPort": "8080"}], "53/udp": None},
        "Networks": {"bridge": {"IPAddress": "172.17.0.2", "GlobalIPv6Address": ""}, "six": {"IPAddress": ""}},
    },
}


def test_the_answer_of_docker() -> None:
    assert read_container(INSPECTED) == Container(
        "0123",
        "web",
        "web:1.0",
        "running",
        "healthy",
        0,
        "default",
        (Port(53, "udp"), Port(80, "tcp", (("0.0.0.0", 8080),))),
        {"bridge": "172.17.0.2"},
        {"SERVICE_NAME": "a=b"},
        {},
        1797536475,
        frozenset({3, 9}),
        3.0,
    )


@pytest.mark.parametrize(
    ("text", "number"), [("", 15), ("15", 15), ("int", 2), ("SIGWINCH", 28), ("SIGRTMIN+3", 37), ("nonsense", 15)]
)
def test_the_signal_that_stops_a_container(text: str, number: int) -> None:
    config = {**INSPECTED["Config"], "StopSignal": text}  # type: ignore[dict-item]
    assert read_container({**INSPECTED, "Config": config}).stop_signals == {9, number}


@pytest.mark.parametrize(("code", "has_failed"), [(0, False), (1, True), (127, True), (137, False), (143, False)])
def test_the_exit_code_of_a_failure(code: int, has_failed: bool) -> None:
    assert Container("1", "web", "web:1.0", status="exited", exit_code=code).has_failed == has_failed


def test_a_container_may_use_the_network_of_its_host() -> None:
    assert read_container({**INSPECTED, "HostConfig": {"NetworkMode": "host"}}).network_mode == "host"
