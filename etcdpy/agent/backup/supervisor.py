"""Keeps `backup_main.py` running, and knows how old the backup is. A failing backup never stops the agent."""

from __future__ import annotations

import asyncio
import json
import logging
import os
import subprocess
from pathlib import Path
from time import monotonic
from typing import Final

from etcdpy.agent.children import PYTHON, child_process
from etcdpy.agent.directory import Directory, Role, State
from etcdpy.agent.problems import Problem
from etcdpy.recovery.follow_progress import FollowProgress

log = logging.getLogger(__name__)

PROGRAM: Final = (*PYTHON, "-m", "etcdpy.agent.backup_main")
STALLED_SECONDS: Final = 60.0
"""As in the alert `etcdpyBackupBehind`."""
RETRY_SECONDS: Final = 10.0
POLL_SECONDS: Final = 0.2
STOP_SECONDS: Final = 5.0


class BackupSupervisor:
    def __init__(self, directory: Directory, state: State, backup: Path) -> None:
        self._command = (*PROGRAM, str(directory.path), str(backup))
        self._state = state
        self._failing = Problem("the backup has stopped", "the backup continues")
        self._advanced_at = monotonic()
        self._error = self._warning = ""  # the latest ones since the backup last advanced
        self.progress = FollowProgress()

    def report(self) -> dict[str, object]:
        """Describe the backup for `status`. `stalled` is the reason, or empty."""
        stalled = self._error
        if not stalled and monotonic() - self._advanced_at > STALLED_SECONDS:
            stalled = self._warning or "check its disk, and see the agent's log"
        age = max(0, round(self.progress.lag_seconds)) if self.progress.current_at else None
        return {"age": age, "stalled": stalled}

    async def run(self) -> None:
        while self._state.role.has_member:
            if self._state.role is not Role.MEMBER:
                await asyncio.sleep(POLL_SECONDS)
                continue
            try:
                code = await self._run_process()
                self._fail(self._error or f"its process exited with code {code}")
            except (OSError, ValueError) as error:
                self._fail(str(error))
            await asyncio.sleep(RETRY_SECONDS)
        self._fail("--backup-dir needs a server host, and this is a client host")

    def _fail(self, reason: str) -> None:
        self._error = reason
        self._failing.report(reason)

    async def _run_process(self) -> int:
        environment = {name: value for name, value in os.environ.items() if name != "ETCDPY_TOKEN"}
        async with child_process(self._command, environment, subprocess.PIPE, STOP_SECONDS) as process:
            assert process.stdout is not None
            async for line in process.stdout:
                self._handle(json.loads(line))
            return await process.wait()

    def _handle(self, message: object) -> None:
        match message:
            case str() if message.startswith("Error: "):
                self._error = message.removeprefix("Error: ")
            case str() if message.startswith("Warning: "):
                self._warning = message.removeprefix("Warning: ")
                log.warning("backup: %s", self._warning)
            case str():
                log.info("backup: %s", message)
            case [int(current_at), int(gaps), int(foreign_endpoints), int(histories), *_] if current_at:
                if self.progress.current_at not in (0, current_at):  # the first value may be from an earlier run
                    self._advanced_at, self._error, self._warning = monotonic(), "", ""
                    self._failing.clear()
                self.progress = FollowProgress(current_at, gaps, foreign_endpoints, histories)
