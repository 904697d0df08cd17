"""Formats log records as lines of text or JSON, and writes them to each output in a separate thread.

If an output's reader stops, the process must not block. So a logger only puts its line into a bounded queue.
If the queue is full, lines are dropped, and a later line has their number.

Convention: the message is constant, and all variable parts are in `extra={"fields": {...}}`. Fields may contain text
from clients: control characters are escaped, so a client can neither forge a log line nor send commands to a terminal.
"""

from __future__ import annotations

import contextlib
import datetime
import json
import logging
import os
import queue
import re
import select
import sys
import threading
import warnings
from collections.abc import Mapping, Sequence
from typing import Any

from etcdpy.base.daemon_threads import start_thread
from etcdpy.base.moved import logger_name, new_path

STDERR = 2
STREAMS = {"default": STDERR, "stderr": STDERR, "stdout": 1, "systemd/journal": STDERR}
"""The outputs that are no files. systemd connects a service's stderr to the journal."""
CAPACITY_LINES = 10_000
FLUSH_SECONDS = 1.0
"""At its end, the process waits at most this long until the last lines are written."""

LEVELS = {
    "debug": logging.DEBUG,
    "info": logging.INFO,
    "warn": logging.WARNING,
    "error": logging.ERROR,
    "panic": logging.CRITICAL,
    "fatal": logging.CRITICAL,
}
"""The levels have etcd's names."""

_NAMES = {logging.DEBUG: "debug", logging.INFO: "info", logging.WARNING: "warn", logging.ERROR: "error"}

_UNSAFE = re.compile("[\x00-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")
"""Control characters, line separators, characters that change the text direction, and lone surrogates."""

_PLAIN = re.compile(r"[^\s\"=]+")


def configure(level: str, log_format: str, outputs: Sequence[str] = ()) -> None:
    """Sends all log records and warnings of this process to the outputs, by default to stderr. `level` is one of
    LEVELS, `log_format` is `text` or `json`. Raises OSError if a file can't be opened."""
    descriptors = {_open(output) for output in set(outputs)} or {STDERR}
    root = logging.getLogger()
    for old in root.handlers[:]:
        root.removeHandler(old)
        old.close()
    for descriptor in descriptors:
        handler = ThreadHandler(descriptor)
        handler.setFormatter(JsonFormatter() if log_format == "json" else TextFormatter())
        root.addHandler(handler)
    warnings.showwarning = _log_warning  # type: ignore[assignment]  # it gets no keywords
    root.setLevel(LEVELS[level])
    logging.getLogger("asyncio").addFilter(lambda record: not _is_abandoned_handshake(record))


def _open(output: str) -> int:
    if output in STREAMS:
        return STREAMS[output]
    try:
        return os.open(output.removeprefix("file://"), os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o644)
    except OSError as error:
        raise OSError(f"--log-outputs: cannot open {output}: {error.strerror}") from None


def _log_warning(message: Warning | str, category: type[Warning], filename: str, lineno: int, *_: object) -> None:
    fields = {"warning": str(message), "category": category.__name__, "source": f"{filename}:{lineno}"}
    logging.getLogger("py.warnings").warning("warning from a library", extra={"fields": fields})


def _is_abandoned_handshake(record: logging.LogRecord) -> bool:
    """uvloop reports an error if we cancel a new TLS connection while the other side closes it. This is normal when
    several members stop at once."""
    is_reset = bool(record.exc_info and record.exc_info[0] is ConnectionResetError)
    return is_reset and str(record.msg).startswith("Future exception was never retrieved")


def escape(text: str) -> str:
    """Escapes all characters that must not be in a log line."""
    return _UNSAFE.sub(lambda found: found.group().encode("unicode_escape").decode(), text)


class TextFormatter(logging.Formatter):
    """Format: `2026-11-24T10:00:00.123Z info  cluster.node  message key=value`, with a traceback on indented lines."""

    def format(self, record: logging.LogRecord) -> str:
        fields = "".join(f" {key}={_quote(str(value))}" for key, value in _fields(record).items())
        message = escape(_message(record)) + fields
        lines = [f"{_time(record)} {_level(record):5} {record.name}  {message}"]
        lines += ["    " + escape(line) for line in _traceback(record).splitlines()]
        return "\n".join(lines)


class JsonFormatter(logging.Formatter):
    """One JSON object for each line: `level`, `ts`, `logger`, `caller`, `msg`, the fields, and `stacktrace` for
    exceptions. As in etcd, there are no spaces, because tools search the text for `"name":"value"`."""

    def format(self, record: logging.LogRecord) -> str:
        head = {"level": _level(record), "ts": _time(record), "logger": record.name}
        head |= {"caller": _caller(record), "msg": _message(record)}
        stacktrace = _traceback(record)
        tail = {"stacktrace": stacktrace} if stacktrace else {}
        fields = {name: value for name, value in _fields(record).items() if name not in head}
        return json.dumps({**head, **fields, **tail}, default=str, separators=(",", ":"))


def _caller(record: logging.LogRecord) -> str:
    """Compiled functions have no frames, so their records have the place of some function that has called them."""
    if str(getattr(sys.modules.get(new_path(record.name)), "__file__", "")).endswith(".so"):
        return f"{record.name.rpartition('.')[2]}.py:0"
    return f"{record.filename}:{record.lineno}"


class ThreadHandler(logging.Handler):
    """Writes to a file descriptor in a separate thread, so that loggers never wait for the reader."""

    def __init__(self, descriptor: int, capacity_lines: int = CAPACITY_LINES) -> None:
        self._descriptor = descriptor
        self._capacity_lines = capacity_lines
        self._lines: queue.SimpleQueue[str | threading.Event | None] = queue.SimpleQueue()
        self._dropped = 0  # all dropped lines; only `add_line` changes it
        self._thread = start_thread("log", self._write_all)
        super().__init__()  # last, because `logging` then closes it at the exit, even if a signal has left it half made

    def emit(self, record: logging.LogRecord) -> None:
        self.add_line(self._format(record))

    def add_line(self, line: str) -> None:
        if self._lines.qsize() >= self._capacity_lines:
            self._dropped += 1
        else:
            self._lines.put(line)

    def wait_until_written(self) -> None:
        """Waits for the lines so far, but no longer than FLUSH_SECONDS."""
        is_written = threading.Event()
        self._lines.put(is_written)
        is_written.wait(FLUSH_SECONDS)

    def _format(self, record: logging.LogRecord) -> str:
        """A mistake in a log call must not stop the code that called it, so an error is logged instead."""
        try:
            return self.format(record)
        except Exception as error:
            fields = {"template": record.msg, "line": f"{record.pathname}:{record.lineno}", "error": repr(error)}
            return self.format(_make_record(logging.ERROR, "log line not formatted", fields))

    def close(self) -> None:
        """Waits until all lines are written, but no longer than FLUSH_SECONDS."""
        super().close()
        self._lines.put(None)
        self._thread.join(FLUSH_SECONDS)

    def _write_all(self) -> None:
        reported = 0  # the dropped lines that the log has mentioned
        while (line := self._lines.get()) is not None:
            if isinstance(line, threading.Event):
                line.set()
                continue
            self._write(line)
            if count := self._dropped - reported:
                reported += count
                self._write(self.format(_make_record(logging.WARNING, "log lines dropped", {"count": count})))

    def _write(self, line: str) -> None:
        data = memoryview(line.encode(errors="backslashreplace") + b"\n")
        with contextlib.suppress(OSError):  # an error can't be logged if the log itself fails
            while data:
                try:
                    data = data[os.write(self._descriptor, data) :]
                except BlockingIOError:  # another process that shares the descriptor has made it non-blocking
                    select.select([], [self._descriptor], [])


def _make_record(level: int, message: str, fields: Mapping[str, Any]) -> logging.LogRecord:
    return logging.makeLogRecord({"name": logger_name(__name__), "levelno": level, "msg": message, "fields": fields})


def _message(record: logging.LogRecord) -> str:
    """The messages of `cluster` end with their fields, for formatters that know none (`cluster/process/logs.py`)."""
    return getattr(record.msg, "without_fields", "") or record.getMessage()


def _fields(record: logging.LogRecord) -> Mapping[str, Any]:
    fields: Mapping[str, Any] = getattr(record, "fields", {})
    return fields


def _level(record: logging.LogRecord) -> str:
    return _NAMES.get(record.levelno, "fatal")


def _time(record: logging.LogRecord) -> str:
    moment = datetime.datetime.fromtimestamp(record.created, datetime.UTC)
    return moment.replace(tzinfo=None).isoformat(timespec="milliseconds") + "Z"


def _traceback(record: logging.LogRecord) -> str:
    return logging.Formatter().formatException(record.exc_info) if record.exc_info else ""


def _quote(value: str) -> str:
    """Quotes the value unless it is a single word."""
    escaped = escape(value)
    return escaped if _PLAIN.fullmatch(value) and escaped == value else json.dumps(value, ensure_ascii=True)
