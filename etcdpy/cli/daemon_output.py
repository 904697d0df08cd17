"""The output of commands that run until they are stopped, such as `dns` and `agent run`.

If the reader of their stderr stops, as Docker's does while its log server is down, a direct write would stop DNS and
let all registrations expire. So they write as a member does: in a thread, which drops lines when too many wait.
"""

from __future__ import annotations

import logging
from functools import cache

import click

from etcdpy.cli.tls_advice import with_tls_advice
from etcdpy.server.process.logs import STREAMS, ThreadHandler


class _WithTlsAdvice(logging.Formatter):
    def format(self, record: logging.LogRecord) -> str:
        return with_tls_advice(super().format(record))


def start_logging(line_format: str, level: int = logging.WARNING, *, has_tls_flags: bool = True) -> None:
    """Like `logging.basicConfig`, for stderr."""
    if not logging.getLogger().handlers:
        logging.basicConfig(level=level, format=line_format, handlers=[_handler("stderr")])
        if has_tls_flags:
            _handler("stderr").setFormatter(_WithTlsAdvice(line_format))


def say(text: str, stream: str = "stderr") -> None:
    """Prints a line as it is, in order with those of the log."""
    _handler(stream).add_line(text)


def _handler(stream: str) -> ThreadHandler:
    """The running command waits for it at its end, so that the command's error is its last line."""
    handler = _shared_handler(stream)
    context, key = click.get_current_context(silent=True), f"{__name__}.{stream}"
    if context and key not in context.meta:
        context.meta[key] = context.call_on_close(handler.wait_until_written)
    return handler


@cache
def _shared_handler(stream: str) -> ThreadHandler:
    return ThreadHandler(STREAMS[stream])
