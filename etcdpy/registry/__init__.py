"""Services that are found by name: `Registration` and `Discovery`, and for asyncio `AsyncRegistration` and
`AsyncDiscovery`.

docs/services/programs.md shows how to use them. DESIGN.md describes the structure."""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from etcdpy.registry.catalogue import Change
    from etcdpy.registry.discovery import AsyncDiscovery, Discovery
    from etcdpy.registry.instance import Instance
    from etcdpy.registry.registration import AsyncRegistration, Registration

__all__ = ["AsyncDiscovery", "AsyncRegistration", "Change", "Discovery", "Instance", "Registration"]

_MODULES = {
    "AsyncDiscovery": "discovery",
    "AsyncRegistration": "registration",
    "Change": "catalogue",
    "Discovery": "discovery",
    "Instance": "instance",
    "Registration": "registration",
}


if not TYPE_CHECKING:  # a type checker would accept any name

    def __getattr__(name: str) -> Any:
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        value = getattr(import_module(f"{__name__}.{_MODULES[name]}"), name)
        globals()[name] = value
        return value
