"""The clients for a command's target. Each is imported when it is needed, so that commands start quickly."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from etcdpy.cli.etcdctl.connection import Target

if TYPE_CHECKING:
    from etcdpy.client import AsyncClient, Client, v3


def client_of(target: Target) -> Client:
    from etcdpy.client import Client

    return Client(target.endpoints, **_settings(target))


def async_client_of(target: Target) -> AsyncClient:
    from etcdpy.client import AsyncClient

    return AsyncClient(target.endpoints, **_settings(target))


def v3_client_of(target: Target, *, for_long: bool = False) -> v3.Client:
    """As with etcdctl, a short command goes only to the given endpoints. One that runs for long also learns the other
    members, so that it survives their failures."""
    from etcdpy.client import v3

    client = v3.Client(target.endpoints, **_settings(target))
    client.session.learns = for_long and target.learns
    client.session.waits = False
    return client


def async_v3_client_of(target: Target, *, waits: bool) -> v3.AsyncClient:
    """It learns the other members. Unless it `waits`, it fails at once if all ports are closed."""
    from etcdpy.client import v3

    client = v3.AsyncClient(target.endpoints, **_settings(target))
    client.session.waits = waits
    return client


def _settings(target: Target) -> dict[str, Any]:
    return {
        "ca": target.ca,
        "cert": target.cert,
        "key": target.key,
        "username": target.user,
        "password": target.password,
        "timeout": target.timeout,
        "discover": target.learns,
    }
