"""Blocking clients with the endpoints, certificates and login of a program's client, which may be of any kind."""

from __future__ import annotations

import ssl
from collections.abc import Hashable
from typing import Any, Protocol

from etcdpy.client import Client, v3
from etcdpy.client.search import BaseSession
from etcdpy.client.tls import files_of
from etcdpy.client.v3.session import Session


class AnyClient(Protocol):
    @property
    def session(self) -> BaseSession: ...

    @property
    def tls(self) -> ssl.SSLContext | None: ...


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
