"""Converts the labels for Traefik's Docker provider to tags for its Consul provider.

The labels describe a container, and the tags an instance. So one instance gets them, and ports become those of the
host. Otherwise, Traefik would see each router once for each port, and would connect to ports that aren't published."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

PREFIX: Final = "traefik"
ENABLE: Final = "traefik.enable"
NETWORK_LABELS: Final = ("traefik.docker.network", "traefik.swarm.network")

_PORT: Final = re.compile(r"traefik\.(http|tcp|udp)\.services\.[^.]+\.loadbalancer\.server\.port", re.IGNORECASE)
_PART: Final = re.compile(r"traefik\.(http|tcp|udp)\.(routers|services)\.([^.]+)\.", re.IGNORECASE)
_REFERENCE: Final = re.compile(r".*\.(middlewares|service)", re.IGNORECASE)

Port = tuple[int, str]
"""A port of the container, and its protocol."""


def named_ports(labels: Mapping[str, str]) -> dict[str, Port]:
    """The ports to which Traefik's services connect, by label."""
    found = ((label, _PORT.fullmatch(label), value.strip()) for label, value in sorted(labels.items()))
    return {
        label: (int(value), "udp" if match[1].lower() == "udp" else "tcp")
        for label, match, value in found
        if match and re.fullmatch(r"[1-9][0-9]{0,4}", value) and int(value) <= 65_535
    }


def tags_by_port(labels: Mapping[str, str], ports: Mapping[Port, int], *, is_named: bool) -> dict[Port, list[str]]:
    """`ports` has the registered number of each port of the container. `is_named` tells whether the user has named
    the service. Raises ValueError if Traefik could not reach the container."""
    own = _own_labels(labels)
    if not own or own.get(ENABLE) == "false":
        return {port: [f"{label}={value}" for label, value in own.items()] for port in ports}
    named = named_ports(own)
    missing = [port for port in named.values() if port not in ports]
    if missing or not ports:
        which = f"the port {missing[0][0]} isn't" if missing else "no port is"
        raise ValueError(f"its labels for Traefik have no effect, because {which} published")
    main = next(iter(named.values()), None) or min(ports, key=lambda port: (port[1] != "tcp", port[0]))
    tags = {
        label: re.sub(r"@(docker|swarm)\b", "@consulcatalog", value) if _REFERENCE.fullmatch(label) else value
        for label, value in own.items()
    }
    tags |= {label: str(ports[port]) for label, port in named.items()}
    if not is_named:
        tags |= _own_services(own, ports[main])
    return {main: [f"{label}={value}" for label, value in tags.items()]}


def _own_labels(labels: Mapping[str, str]) -> dict[str, str]:
    """Traefik reads `traefik.enable…` and `traefik.consulcatalog.…` from the sorted tags of all instances of a service.
    It skips the whole service if one is invalid, or if `false` comes last. So `traefik.enable` gets one spelling, and
    the others are left out."""
    own = {}
    for label, value in sorted(labels.items()):
        if label.lower() == ENABLE:
            own[ENABLE] = "true" if value.lower() in ("true", "t", "1") else "false"
        elif label.startswith(f"{PREFIX}.") and not label.lower().startswith((ENABLE, f"{PREFIX}.consulcatalog.")):
            own[label] = value
    return own


def _own_services(labels: Mapping[str, str], port: int) -> dict[str, str]:
    """A router without a service gets all instances with the same name, which is that of the image. Unrelated
    containers of one image would then share their requests. So the router gets a service with its own name."""
    parts = [(match[1].lower(), match[2].lower(), match[3]) for match in map(_PART.match, labels) if match]
    described = {kind for kind, part, _ in parts if part == "services"}
    first = {kind: name for kind, _, name in reversed(parts) if kind not in described}
    return {f"traefik.{kind}.services.{name}.loadbalancer.server.port": str(port) for kind, name in first.items()}
