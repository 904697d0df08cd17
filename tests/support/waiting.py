"""Waiting for a condition in an event loop."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

DEADLINE_SECONDS = 20.0
POLL_SECONDS = 0.005


async def until(condition: Callable[[], Any], what: str = "", seconds: float = DEADLINE_SECONDS) -> Any:
    """Waits until the result of `condition` is true, and returns it."""
    now = asyncio.get_running_loop().time
    deadline = now() + seconds
    while not (found := condition()):
        assert now() < deadline, f"not within {seconds} s: {what or condition}"
        await asyncio.sleep(POLL_SECONDS)
    return found
