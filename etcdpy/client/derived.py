"""Clients with the endpoints, certificates and login of a program's client, which may be of any kind."""

from __future__ import annotations

import ssl
from collections.abc import Hashable
from typing import TYPE_CHECKING, Any, Protocol, TypeVar

from etcdpy.client import Client, v3
from etcdpy.client.search import BaseSession
from etcdpy.client.tls import files_of
from etcdpy.client.v3.session import Session

if TYPE_CHECKING:
    from etcdpy.client import AsyncClient

V2Client = TypeVar("V2Client", Client, "AsyncClient")


class AnyClient(Protocol):
    @property
    def session(self) -> BaseSession: ...

    @property
    def tls(self) -> ssl.SSLContext | None: ...


def as_v2(etcd: object, kind: type[V2Client]) -> V2Client:
    """Return a v2 client unchanged. For a v3 client, return its companion: a v2 client that is closed along with it.

    Raises TypeError for a blocking client if `kind` is the asyncio client, and vice versa."""
    if isinstance(etcd, kind):
        return etcd
    v3_kind: type[v3.Client | v3.AsyncClient] = v3.Client if issubclass(kind, Client) else v3.AsyncClient
    if not isinstance(etcd, v3_kind):
        raise TypeError(f"etcd: expected a v2 or v3 {kind.__name__}, got {type(etcd).__name__}")
    etcd.candidates.require_open()
    companion: V2Client = etcd._companions.get(kind) or etcd._companions.setdefault(kind, kind(**_arguments(etcd)))
    return companion


def v2_client_like(etcd: AnyClient) -> Client:
    return Client(**_arguments(etcd))


def v3_client_like(etcd: AnyClient) -> v3.Client:
    client = v3.Client(**_arguments(etcd), namespace=_namespace(etcd))
    client.session.waits = False  # its users report an outage at once
    return client


def settings_of(etcd: AnyClient) -> Hashable:
    """Equal for clients that reach the same cluster in the same way."""
    return frozenset(_arguments(etcd).items()), _namespace(etcd)


def _namespace(etcd: AnyClient) -> bytes:
    return etcd.session.prefix if isinstance(etcd.session, Session) else b""


def _arguments(etcd: AnyClient) -> dict[str, Any]:
    """The two APIs can't share a TLS context, because it has the ALPN protocol."""
    session = etcd.session
    username, password = session.login or (None, None)
    return {
        "endpoints": frozenset(one.url for one in session.endpoints.given),
        "username": username,
        "password": password,
        "timeout": session.timeout,
        "discover": session.learns,
        **(files_of(etcd.tls) if etcd.tls else {}),
    }
