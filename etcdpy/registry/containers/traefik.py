"""Converts the labels for Traefik's Docker provider to tags for its Consul provider.

The labels describe a container, and the tags an instance. So one instance gets them, and ports become those of the
host. Otherwise, Traefik would see each router once for each port, and would connect to ports that aren't published."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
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
        label: (int(value), _protocol(match[1]))
        for label, match, value in found
        if match and re.fullmatch(r"[1-9][0-9]{0,4}", value) and int(value) <= 65_535
    }


def tags_by_port(
    labels: Mapping[str, str],
    ports: Mapping[Port, int],
    *,
    is_named: bool,
    warn: Callable[[str], None] = lambda _: None,
) -> dict[Port, list[str]]:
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
    wanted = {_protocol(match[1]) for match in map(_PART.match, own) if match}
    main = next(iter(named.values()), None) or min(
        ports, key=lambda port: (port[1] not in wanted, port[1] != "tcp", port[0])
    )
    usual = {port[1]: ports[port] for port in (*sorted(ports, reverse=True), main)}
    for protocol in wanted - usual.keys():
        reason = f"no {protocol.upper()} port is published"
        if wanted.isdisjoint(usual):
            raise ValueError(f"its labels for Traefik have no effect, because {reason}")
        warn(f"some of its labels for Traefik have no effect, because {reason}")
        own = {label: value for label, value in own.items() if not _is_for(label, protocol)}
    tags = {
        label: re.sub(r"@(docker|swarm)\b", "@consulcatalog", value) if _REFERENCE.fullmatch(label) else value
        for label, value in own.items()
    }
    tags |= {label: str(ports[port]) for label, port in named.items()}
    tags |= _default_ports(own, usual, main[1], is_named)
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


def _protocol(kind: str) -> str:
    return "udp" if kind.lower() == "udp" else "tcp"


def _is_for(label: str, protocol: str) -> bool:
    match = _PART.match(label)
    return match is not None and _protocol(match[1]) == protocol


def _default_ports(labels: Mapping[str, str], ports: Mapping[str, int], main: str, is_named: bool) -> dict[str, str]:
    """A router without a service gets all instances with the same name, which is that of the image. Unrelated
    containers of one image would then share their requests. So the router gets a service with its own name.

    A service without a port gets that of the instance with the tags, whose protocol is `main`. So a service of the
    other protocol always needs a label. `ports` has the port for each protocol."""
    parts = [(match[1].lower(), match[2].lower(), match[3]) for match in map(_PART.match, labels) if match]
    described = {kind for kind, part, _ in parts if part == "services"}
    first = {kind: name for kind, _, name in reversed(parts) if kind not in described}
    services = [(kind, name) for kind, name in first.items() if not is_named or _protocol(kind) != main]
    services += [(kind, name) for kind, part, name in parts if part == "services" and _protocol(kind) != main]
    given = {label.lower() for label in labels}
    found = {f"traefik.{kind}.services.{name}.loadbalancer.server.port": _protocol(kind) for kind, name in services}
    return {label: str(ports[protocol]) for label, protocol in found.items() if label.lower() not in given}
