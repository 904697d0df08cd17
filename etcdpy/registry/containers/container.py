"""A container, as `docker inspect` describes it."""

from __future__ import annotations

import re
import signal
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Final

DEFAULT_STOP_SECONDS: Final = 10.0
"""`docker stop` kills a container after this time, unless the container or the command has another one."""


@dataclass(frozen=True, slots=True)
class Port:
    """A port that the image or the user has exposed. `published` are its addresses on the host, in Docker's order."""

    number: int
    protocol: str = "tcp"
    published: tuple[tuple[str, int], ...] = ()


@dataclass(frozen=True, slots=True)
class Container:
    id: str
    name: str
    image: str
    """The image as the user has written it, such as `registry:5000/team/web:1.2`."""
    status: str = "running"
    """Docker's word: `created`, `running`, `paused`, `restarting`, `removing`, `exited` or `dead`."""
    health: str = "none"
    """The result of Docker's HEALTHCHECK: `none`, `starting`, `healthy` or `unhealthy`."""
    exit_code: int = 0
    network_mode: str = "bridge"
    ports: tuple[Port, ...] = ()
    addresses: Mapping[str, str] = field(default_factory=dict)
    """The container's own address in each network."""
    environment: Mapping[str, str] = field(default_factory=dict)
    """Only the variables that describe services."""
    labels: Mapping[str, str] = field(default_factory=dict)
    started: int | None = None
    """In seconds since 1970."""
    stop_signals: frozenset[int] = frozenset({signal.SIGTERM, signal.SIGKILL})
    """The signals with which Docker ends it."""
    stop_seconds: float = DEFAULT_STOP_SECONDS

    @property
    def runs(self) -> bool:
        return self.status in ("running", "paused")

    @property
    def works(self) -> bool:
        """Whether clients should use it. Like Docker's own load balancer, this waits for the first successful check."""
        return self.status == "running" and self.health in ("none", "healthy")

    @property
    def has_failed(self) -> bool:
        """Whether it ended by itself with an error. After `docker stop` and `docker kill`, the exit code of most
        containers is 128 and the number of the signal."""
        return not self.runs and self.exit_code != 0 and not self.exit_code & 128


def read_container(inspected: Mapping[str, Any]) -> Container:
    """Reads the JSON of `GET /containers/ID/json`. Docker writes null for empty lists and objects."""
    config, state = inspected["Config"], inspected["State"]
    network = inspected.get("NetworkSettings") or {}
    networks = network.get("Networks") or {}
    addresses = {name: one.get("IPAddress") or one.get("GlobalIPv6Address") for name, one in networks.items()}
    started = datetime.fromisoformat(state["StartedAt"]) if state.get("StartedAt") else None
    timeout = config.get("StopTimeout")
    return Container(
        inspected["Id"],
        inspected["Name"].removeprefix("/"),
        config["Image"],
        state["Status"],
        (state.get("Health") or {}).get("Status") or "none",
        state.get("ExitCode", 0),
        (inspected.get("HostConfig") or {}).get("NetworkMode") or "default",
        _ports(config.get("ExposedPorts") or {}, network.get("Ports") or {}),
        {name: address for name, address in addresses.items() if address},
        dict(line.split("=", 1) for line in config.get("Env") or () if re.match("SERVICE_.*=", line)),
        config.get("Labels") or {},
        int(started.timestamp()) if started and started.year > 1 else None,  # year 1: the container never ran
        frozenset({signal.SIGKILL, _signal(config.get("StopSignal") or "SIGTERM")}),
        DEFAULT_STOP_SECONDS if timeout is None else float(timeout),
    )


def _ports(exposed: Mapping[str, Any], published: Mapping[str, Any]) -> tuple[Port, ...]:
    """The keys look like `80/tcp`."""
    ports = []
    for key in {**exposed, **published}:
        number, _, protocol = key.partition("/")
        places = tuple((one.get("HostIp", ""), int(one["HostPort"])) for one in published.get(key) or ())
        ports.append(Port(int(number), protocol or "tcp", places))
    return tuple(sorted(ports, key=lambda port: (port.number, port.protocol)))


def _signal(name: str) -> int:
    """Docker accepts `15`, `TERM`, `SIGTERM` and `SIGRTMIN+3`. SIGTERM stands for anything else."""
    if name.isdecimal():
        return int(name)
    base, _, offset = f"SIG{name.upper().removeprefix('SIG')}".partition("+")
    number = getattr(signal, base, signal.SIGTERM)
    return int(number) + (int(offset) if offset.isdecimal() else 0)
