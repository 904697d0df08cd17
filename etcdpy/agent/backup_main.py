"""The agent's continuous backup. It is a process of its own, so that a hung or slow backup disk can't block the agent.

    python -m etcdpy.agent.backup_main AGENT_DIRECTORY BACKUP_DIRECTORY

Each line of its output is JSON for `backup/supervisor.py`: a string to log, or the fields of a `FollowProgress`."""

from __future__ import annotations

import json
import os
import signal
import sys
import threading
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

from etcdpy.agent.addresses import client_url
from etcdpy.agent.backup.writer import IdentityWriter
from etcdpy.agent.directory import Directory
from etcdpy.agent.errors import AgentError
from etcdpy.base.pki.certificates import PkiError
from etcdpy.client.tls import make_context
from etcdpy.recovery.archive.feed import Feed
from etcdpy.recovery.archive.follow import Follower
from etcdpy.recovery.folder_claim import Claim
from etcdpy.recovery.moments import SECOND
from etcdpy.recovery.save import CannotSave
from etcdpy.recovery.snapshot_file import InvalidSnapshot, no_progress

KEEP: Final = 7 * 86_400 * SECOND
PROGRESS_SECONDS: Final = 0.5


def main(agent_directory: str, backup_directory: str) -> int:
    os.umask(0o077)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        with suppress(KeyboardInterrupt):
            _follow(Directory(Path(agent_directory)), Path(backup_directory))
    except (AgentError, PkiError, CannotSave, InvalidSnapshot, OSError) as error:
        _send(f"Error: {error}")
        return 1
    return 0


def _follow(directory: Directory, backup: Path) -> None:
    def urls() -> list[str]:
        return [client_url(address) for address in directory.joined().endpoints]

    def refresh(claim: Claim) -> None:
        writer.update(claim)
        follower.use(urls())

    writer = IdentityWriter(directory, backup)
    writer.prepare()
    tls = make_context(directory.authority.certificate, directory.client.certificate, directory.client.key)
    follower = Follower(backup, [Feed(url, tls, None) for url in urls()], KEEP, _send, no_progress)
    threading.Thread(target=_send_progress, args=[follower], daemon=True).start()
    follower.run(refresh)


def _send_progress(follower: Follower) -> None:
    while True:
        _send(follower.progress())
        time.sleep(PROGRESS_SECONDS)


def _send(message: object) -> None:
    os.write(sys.stdout.fileno(), json.dumps(message).encode() + b"\n")


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
