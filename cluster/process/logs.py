"""The loggers of this package.

A line has a constant message, and its facts in `extra={"fields": {...}}`. The standard formatter knows no fields, so a
program with `logging.basicConfig()` would get "peer unreachable" without the peer. So the message itself ends with
them: `peer unreachable peer=2 reason="connection refused"`.
"""

from __future__ import annotations

import json
import logging
import re

from etcdpy.base.moved import logger_name

_ONE_WORD = re.compile(r"[!#-<>-~]+")


class _WithFields(str):
    """It equals the constant message, by which tools group the lines. `LogRecord.getMessage` calls `str()`, and gets
    the fields, too. A formatter that prints the fields itself, as the server's does, takes `without_fields`."""

    without_fields: str
    fields: str

    def __str__(self) -> str:
        return self + self.fields


def get_logger(name: str) -> logging.Logger:
    """Each module needs its own filter, because that of a parent logger doesn't see the lines of its children."""
    logger = logging.getLogger(logger_name(name))
    logger.addFilter(_add_fields)
    return logger


def _add_fields(record: logging.LogRecord) -> bool:
    if fields := getattr(record, "fields", None):
        message = _WithFields(record.msg)
        message.without_fields = record.getMessage()
        text = "".join(f" {name}={_quoted(str(value))}" for name, value in fields.items())
        message.fields = text.replace("%", "%%") if record.args else text
        record.msg = message
    return True


def _quoted(value: str) -> str:
    """A value may come from a peer, and must not forge a line."""
    return value if _ONE_WORD.fullmatch(value) else json.dumps(value)
