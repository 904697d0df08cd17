"""A client for the v3 API of etcdpy and of etcd 3.4 to 3.6: `Client` for blocking code, `AsyncClient` for asyncio.

docs/client.md shows how to use it. ../DESIGN.md describes its structure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from etcdpy.client.errors import (
    ClientClosed,
    CompareFailed,
    EtcdError,
    HistoryCleared,
    InvalidRequest,
    KeyExists,
    KeyNotFound,
    LeaseLost,
    PermissionDenied,
    Unavailable,
    UnknownOutcome,
)
from etcdpy.client.v3.blocking.client import Client
from etcdpy.client.v3.transactions import Comparison, Delete, Get, Key, Put, TransactionResult
from etcdpy.client.v3.values import Event, Item, Items, Resync
from etcdpy.client.values import Member

if TYPE_CHECKING:
    from etcdpy.client.v3.aio.client import AsyncClient

__all__ = [
    "AsyncClient",
    "Client",
    "ClientClosed",
    "CompareFailed",
    "Comparison",
    "Delete",
    "EtcdError",
    "Event",
    "Get",
    "HistoryCleared",
    "InvalidRequest",
    "Item",
    "Items",
    "Key",
    "KeyExists",
    "KeyNotFound",
    "LeaseLost",
    "Member",
    "PermissionDenied",
    "Put",
    "Resync",
    "TransactionResult",
    "Unavailable",
    "UnknownOutcome",
]


def __getattr__(name: str) -> Any:
    """Only `AsyncClient` loads asyncio."""
    if name != "AsyncClient":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from etcdpy.client.v3.aio.client import AsyncClient

    return AsyncClient
