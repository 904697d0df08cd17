"""Lets a long visit of keys share the event loop with other requests."""

from __future__ import annotations

import asyncio
import time
from typing import Final

SLICE_SECONDS: Final = 0.002


class Pacing:
    def __init__(self) -> None:
        self._pause_at = time.monotonic() + SLICE_SECONDS

    @property
    def is_due(self) -> bool:
        """Whether other requests should have their turn."""
        return time.monotonic() > self._pause_at

    async def pause(self) -> None:
        await asyncio.sleep(0)
        self._pause_at = time.monotonic() + SLICE_SECONDS
