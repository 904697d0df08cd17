"""Validates a program's `version` and `since`. The leader calls `since` for the commands of other members, so a mistake
in it would stop one leader after the other."""

from __future__ import annotations

import reprlib
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from cluster.errors import NotCapable
from cluster.members.cluster_version import FIRST, Version
from cluster.process.logs import get_logger
from cluster.replica import ReplicaConfig

log = get_logger(__name__)


def with_checked_versions(config: ReplicaConfig) -> ReplicaConfig:
    """Raises ValueError. The new `since` raises nothing else either, and that only refuses the command."""
    own, since = _parsed("config.version", config.version), config.since
    return config._replace(
        version=config.version if isinstance(config.version, str) else str(own),
        since=partial(_checked_since, since) if callable(since) else str(_parsed("config.since", since)),
    )


def require_known(config: ReplicaConfig, command: Any, cluster_version: str) -> None:
    """Raises ValueError or NotCapable for a command that the leader would drop, with all others of its batch."""
    needed = _parsed("config.since", config.since(command) if callable(config.since) else config.since)
    if needed > FIRST and needed > Version.parse(config.version):
        raise NotCapable(str(needed), cluster_version)


def _checked_since(since: Callable[[Any], object], command: Any) -> Version:
    try:
        return _parsed("its result", since(command))
    except Exception as error:
        log.exception("config.since failed, so a command is refused")
        raise ValueError(f"config.since failed for the command {reprlib.repr(command)}: {error!r}") from error


def _parsed(name: str, version: object) -> Version:
    match version:
        case Version():
            return version
        case (int(major), int(minor)):
            return Version(major, minor)
        case str():
            with suppress(ValueError):
                return Version.parse(version)
    raise ValueError(f"{name} is {version!r}: expected a version such as '0.2'")
