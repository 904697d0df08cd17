"""A client for the v3 API of etcdpy and of etcd 3.4 to 3.7: `Client` for blocking code, `AsyncClient` for asyncio.

docs/use/client.md shows how to use it. ../DESIGN.md describes its structure."""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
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
    from etcdpy.client.v3.aio.client import AsyncClient
    from etcdpy.client.v3.aio.recipes import AsyncCache, AsyncHeldLease, AsyncHeldLock, AsyncWatch
    from etcdpy.client.v3.blocking.client import Client
    from etcdpy.client.v3.blocking.recipes import Cache, HeldLease, HeldLock, Watch
    from etcdpy.client.v3.transactions import (
        Comparison,
        Delete,
        Get,
        Key,
        Operation,
        OperationResult,
        Put,
        TransactionResult,
    )
    from etcdpy.client.v3.values import Event, Item, Items, Resync
    from etcdpy.client.values import Member

__all__ = [
    "AsyncCache",
    "AsyncClient",
    "AsyncHeldLease",
    "AsyncHeldLock",
    "AsyncWatch",
    "Cache",
    "Client",
    "ClientClosed",
    "CompareFailed",
    "Comparison",
    "Delete",
    "EtcdError",
    "Event",
    "Get",
    "HeldLease",
    "HeldLock",
    "HistoryCleared",
    "InvalidRequest",
    "Item",
    "Items",
    "Key",
    "KeyExists",
    "KeyNotFound",
    "LeaseLost",
    "Member",
    "Operation",
    "OperationResult",
    "PermissionDenied",
    "Put",
    "Resync",
    "TransactionResult",
    "Unavailable",
    "UnknownOutcome",
    "Watch",
]

_MODULES = {
    "AsyncClient": "v3.aio.client",
    "Client": "v3.blocking.client",
    "Member": "values",
    **dict.fromkeys(("AsyncCache", "AsyncHeldLease", "AsyncHeldLock", "AsyncWatch"), "v3.aio.recipes"),
    **dict.fromkeys(("Cache", "HeldLease", "HeldLock", "Watch"), "v3.blocking.recipes"),
    **dict.fromkeys(("Comparison", "Delete", "Get", "Key", "Operation", "Put"), "v3.transactions"),
    **dict.fromkeys(("OperationResult", "TransactionResult"), "v3.transactions"),
    **dict.fromkeys(("Event", "Item", "Items", "Resync"), "v3.values"),
}
"""A module is loaded when its name is first used. So only `AsyncClient` loads asyncio."""


if not TYPE_CHECKING:  # a type checker would accept any name

    def __getattr__(name: str) -> Any:
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        value = getattr(import_module(f"etcdpy.client.{_MODULES.get(name, 'errors')}"), name)
        globals()[name] = value
        return value
