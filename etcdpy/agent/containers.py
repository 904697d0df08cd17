"""The registrar, with the settings of an agent."""

from __future__ import annotations

import os
from typing import Final

from etcdpy.agent.directory import State
from etcdpy.agent.errors import AgentError
from etcdpy.client import AsyncClient
from etcdpy.registry.containers.daemon import StaleSocket
from etcdpy.registry.containers.entries import Layout
from etcdpy.registry.containers.registrar import Registrar
from etcdpy.registry.containers.services import Rules
from etcdpy.registry.formats import SERVICES, Format

DOCKER: Final = "unix:///var/run/docker.sock"


def registrar_of(etcd: AsyncClient, state: State) -> Registrar:
    rules = Rules(state.name, state.address, is_forced=True, label_tags=("traefik",))
    return Registrar(etcd, rules, Layout(SERVICES, Format.JSON))


async def register(registrar: Registrar) -> None:
    """Waits for Docker as long as it takes. At the end, the entries stay, so names survive a restart of the agent."""
    try:
        await registrar.run(os.environ.get("DOCKER_HOST") or DOCKER, attempts=-1)
    except (StaleSocket, ValueError) as error:
        raise AgentError(str(error)) from None
    finally:
        await registrar.leave()
