"""Lists each change with its user (`--audit-log`), one JSON object per line."""

from __future__ import annotations

import contextlib
import datetime
import json
import logging
import os
from functools import partial
from io import TextIOWrapper
from logging.handlers import WatchedFileHandler
from typing import Final

from cluster.process.log_limit import LogLimit
from etcdpy.base.moved import logger_name

log = logging.getLogger(logger_name(__name__))

WARNING_SECONDS: Final = 60.0
"""The time between two warnings about lines that can't be written."""

REFUSED: Final = "refused"


class AuditLog(WatchedFileHandler):
    """Only the owner can read the file. Other programs may rename or remove it, and then there is a new one."""

    def __init__(self, path: str) -> None:
        """Raises OSError."""
        super().__init__(path)
        self._warnings = LogLimit(WARNING_SECONDS)

    def add(self, user: str, address: str, action: str, key: str, index: int) -> None:
        """`action` is `REFUSED` if the user had no permission. `index` is the store's index after the change."""
        moment = datetime.datetime.now(datetime.UTC).replace(tzinfo=None).isoformat(timespec="milliseconds") + "Z"
        fields = {"time": moment, "user": user, "address": address, "action": action, "key": key, "index": index}
        record = logging.makeLogRecord({"msg": json.dumps(fields)})
        try:
            self.emit(record)
        except OSError:  # `emit` handles errors of writing, but not those of opening a new file
            self.handleError(record)

    def handleError(self, record: logging.LogRecord) -> None:  # noqa: N802 - the name of logging
        """Clients are still served, for example while the disk is full."""
        if self._warnings.passes():
            log.exception("a line is missing in the audit log")

    def close(self) -> None:
        with contextlib.suppress(OSError):  # lines that could not be written before
            super().close()

    def _open(self) -> TextIOWrapper:
        return open(self.baseFilename, "a", opener=partial(os.open, mode=0o600))
