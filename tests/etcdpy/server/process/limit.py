"""The limit for descriptors. `conftest.py` restores it after each test."""

from __future__ import annotations

import resource


def set_limit(descriptors: int) -> None:
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
