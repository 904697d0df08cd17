"""Runs the agent's child processes, which never outlive it."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Final

PYTHON: Final = (sys.executable, "-P", "-X", "utf8")
STOP_SECONDS: Final = 15.0
"""A member's own deadline is shorter."""


@asynccontextmanager
async def child_process(
    command: Sequence[str], environment: Mapping[str, str], stdout: int | None = None, seconds: float = STOP_SECONDS
) -> AsyncIterator[asyncio.subprocess.Process]:
    """Run a command during the block. Afterwards, it gets `seconds` for a graceful shutdown."""
    launcher = (sys.executable, "-I", "-S", str(Path(__file__).with_name("launcher.py")), str(os.getpid()))
    process = await asyncio.create_subprocess_exec(
        *launcher,
        *command,
        stdin=subprocess.DEVNULL,
        stdout=stdout,
        env=environment,
        start_new_session=True,  # Ctrl-C reaches only the agent, which still needs the member for its own stop
    )
    try:
        yield process
    finally:
        with suppress(ProcessLookupError):
            process.terminate()
            try:
                await asyncio.wait_for(process.wait(), seconds)
            except TimeoutError:
                process.kill()
                await process.wait()
