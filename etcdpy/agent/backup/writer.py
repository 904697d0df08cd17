"""Keeps the CA and the roster in a backup directory current, and away from other users."""

from __future__ import annotations

import stat
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from etcdpy.agent.backup import identity
from etcdpy.agent.backup.identity import Identity
from etcdpy.agent.directory import Directory
from etcdpy.agent.errors import AgentError
from etcdpy.agent.trust.roster import merge_entries
from etcdpy.base.pki.files import DIRECTORY_MODE
from etcdpy.recovery.folder_claim import Claim


class IdentityWriter:
    """The methods raise AgentError, PkiError and OSError."""

    def __init__(self, directory: Directory, backup: Path) -> None:
        self._directory = directory
        self._backup = backup
        self._folder = backup / Identity.of_host(directory, directory.joined()).folder_name
        self._file = self._folder / identity.FILE
        self._written: object = None

    def prepare(self) -> None:
        """Create the backup directory, or verify that this cluster may use it."""
        backup = self._backup
        backup.mkdir(DIRECTORY_MODE, parents=True, exist_ok=True)
        if {path.name for path in backup.iterdir()} <= {"lost+found"}:
            with suppress(PermissionError):  # a new volume is open to all; a directory with other files is not ours
                backup.chmod(DIRECTORY_MODE)
        if backup.stat().st_mode & (stat.S_IWGRP | stat.S_IWOTH):
            raise AgentError(f"other users can write to {backup}. Run `chmod 700` on it, or choose a new --backup-dir")
        if any(folder != self._folder for folder in identity.folders_in(backup)):
            raise AgentError(f"{backup} contains the backup of another cluster. Choose another --backup-dir")
        if self._folder.is_symlink():
            raise AgentError(f"{self._folder} is a symbolic link, so the CA key isn't written there. Remove the link")

    def update(self, claim: Claim) -> None:
        """Write the file if it or the agent's files have changed."""
        sources = _version(self._directory.state), _version(self._directory.roster)
        if self._written == (sources, _version(self._file)):
            return
        self.prepare()
        current = self._merged(Identity.of_host(self._directory, self._directory.joined()))
        self._folder.mkdir(DIRECTORY_MODE, exist_ok=True)
        self._folder.chmod(DIRECTORY_MODE)
        if self._folder.stat().st_mode & (stat.S_IRWXG | stat.S_IRWXO):
            raise AgentError(
                f"{self._backup} ignores file modes, which would expose the CA key. Mount it with mode 700"
            )
        claim.write(self._file, current.encode())
        self._written = sources, _version(self._file)

    def _merged(self, current: Identity) -> Identity:
        """A host that was rolled back must not erase the removals that the backup knows."""
        try:
            saved = identity.read(self._folder)
        except AgentError:
            return current
        if saved.epoch > current.epoch:
            raise AgentError(
                f"{self._backup} belongs to a later restore of this cluster. Start this agent with --join and the"
                " address of the restored host"
            )
        return replace(current, roster=list(merge_entries(saved.roster, current.roster).values()))


def _version(path: Path) -> tuple[int, int] | None:
    with suppress(FileNotFoundError):
        found = path.stat()
        return found.st_ino, found.st_mtime_ns
    return None
