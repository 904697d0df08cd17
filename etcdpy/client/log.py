"""The logger `etcdpy.client`. It is silent until the program configures logging."""

from __future__ import annotations

from functools import cache
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from logging import Logger


@cache
def logger() -> Logger:
    import logging  # `etcdpyctl` must start quickly

    found = logging.getLogger("etcdpy.client")
    found.addHandler(logging.NullHandler())
    return found
