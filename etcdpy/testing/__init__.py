"""Clusters for tests: real members as processes on this machine, and pytest fixtures with them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from etcdpy.testing.cluster import Cluster, Member

__all__ = ["Cluster", "Member"]


if not TYPE_CHECKING:  # a type checker would accept any name

    def __getattr__(name: str) -> Any:
        """Imports the modules only when they are used, because pytest imports this package at every start."""
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from etcdpy.testing import cluster

        return getattr(cluster, name)
