"""Checks the Docker network of `--network`, because the two usual mistakes are otherwise silent.

With a misspelled name, no container is attached, so unpublished containers get no names. And without `--subnet`, Docker
gives each host's bridge the same subnet, so a remote container's address reaches an unrelated local container."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

from etcdpy.registry.containers.daemon import Daemon


def parse_network(text: str) -> str:
    """Validate the value of `--network`. Raises ValueError."""
    if text in ("host", "none") or not re.fullmatch(r"\w[\w.-]{0,254}", text):
        raise ValueError(f"{text!r}: expected the name of a Docker network that assigns addresses, such as mesh")
    return text


def subnets_of(network: Mapping[str, Any]) -> list[str]:
    return [one["Subnet"] for one in (network.get("IPAM") or {}).get("Config") or () if one.get("Subnet")]


class SharedNetwork:
    def __init__(self, name: str) -> None:
        """`name` is empty without `--network`."""
        self._name = name
        self.problem = ""
        self.subnet = ""
        """The subnet that no other host may use. Empty unless the network is a bridge."""

    async def inspect(self, daemon: Daemon, networks: Sequence[Mapping[str, Any]]) -> None:
        """Update the findings. A swarm worker lists an overlay network only while a local container uses it."""
        if not self._name or not networks:
            return
        found = next((one for one in networks if one.get("Name") == self._name), {})
        self.subnet = min(subnets_of(found), default="") if found.get("Driver") == "bridge" else ""
        if found or await daemon.may_be_in_swarm():
            self.problem = ""
        else:
            self.problem = f"Docker has no network named {self._name}: create it, or correct --network"
