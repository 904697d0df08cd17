"""The format of log lines, protection against forged lines, and readers of stderr that stop reading."""

from __future__ import annotations

import contextlib
import json
import logging
import os
import re
import select
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdpy.server.process.logs import JsonFormatter, TextFormatter, ThreadHandler, configure, escape
from etcdpy.testing.cluster import eventually

ANYTHING = st.text(st.characters(codec=None, categories=None), max_size=60)
PIPE_SECONDS = 10.0


def make_record(message: str, level_number: int = logging.INFO, **fields: Any) -> logging.LogRecord:
    record = logging.makeLogRecord(
        {"name": "cluster.node", "levelno": level_number, "msg": message, "created": 1_763_978_400.12}
    )
    record.fields = fields
    return record


@contextlib.contextmanager
def pipe_handler(capacity_lines: int = 10_000) -> Iterator[tuple[ThreadHandler, int]]:
    """A handler that writes into a pipe, and the reading end of that pipe."""
    reader, writer = os.pipe()
    handler = ThreadHandler(writer, capacity_lines)
    handler.setFormatter(TextFormatter())
    try:
        yield handler, reader
    finally:
        os.close(reader)  # the thread can't block on the pipe any more
        handler.close()
        os.close(writer)


def read_until(reader: int, wanted: bytes) -> bytes:
    data = b""
    while wanted not in data:
        chunk = os.read(reader, 65_536)
        assert chunk, f"the pipe ended without {wanted!r}"
        data += chunk
    return data


def fill(writer: int) -> None:
    """Writes to the pipe until it is full."""
    os.set_blocking(writer, False)
    with contextlib.suppress(BlockingIOError):
        while True:
            os.write(writer, b"x" * 4096)
    with contextlib.suppress(BlockingIOError):
        while True:
            os.write(writer, b"x")
    os.set_blocking(writer, True)


def test_a_text_line() -> None:
    line = TextFormatter().format(make_record("peer connected", url="http://a:1", attempts=3))
    assert line == "2025-11-24T10:00:00.120Z info  cluster.node  peer connected url=http://a:1 attempts=3"


@pytest.mark.parametrize(
    ("value", "shown"),
    [
        ("", '""'),
        ("two words", '"two words"'),
        ('say "no"', '"say \\"no\\""'),
        ("a=b", '"a=b"'),
        ("x\r\n2025-11-24T10:00:00.120Z info", '"x\\r\\n2025-11-24T10:00:00.120Z info"'),
        ("\x1b[31mred", '"\\u001b[31mred"'),
        ("größe", "größe"),
        ("\u202egnp", '"\\u202egnp"'),
        ("\udc80", '"\\udc80"'),
        (b"\xff", "b'\\xff'"),
        (None, "None"),
    ],
)
def test_values_are_quoted_unless_they_are_one_word(value: object, shown: str) -> None:
    assert TextFormatter().format(make_record("m", key=value)).endswith(f"  m key={shown}")


@pytest.mark.parametrize(
    ("level", "name"),
    [(10, "debug"), (20, "info "), (30, "warn "), (40, "error"), (50, "fatal")],
)
def test_levels_have_the_names_of_etcd(level: int, name: str) -> None:
    assert f"Z {name} cluster.node" in TextFormatter().format(make_record("m", level))


def test_a_json_line(monkeypatch) -> None:
    monkeypatch.delitem(sys.modules, "cluster.node", raising=False)  # it may be compiled
    line = JsonFormatter().format(make_record("peer\nlost", logging.WARNING, peer="8e9e", attempts=3, level="forged"))
    assert json.loads(line) == {
        "caller": ":0",
        "level": "warn",
        "ts": "2025-11-24T10:00:00.120Z",
        "logger": "cluster.node",
        "msg": "peer\nlost",
        "peer": "8e9e",
        "attempts": 3,
    }
    assert "\n" not in line


@pytest.mark.parametrize(("file", "caller"), [("events.py", "other.py:7"), ("events.cpython.so", "events.py:0")])
def test_a_compiled_module_is_its_own_caller(file, caller, monkeypatch) -> None:
    monkeypatch.setitem(sys.modules, "some.events", SimpleNamespace(__file__=file))
    record = logging.LogRecord("some.events", logging.INFO, "other.py", 7, "elected", (), None)
    assert json.loads(JsonFormatter().format(record))["caller"] == caller


def test_a_traceback_cannot_forge_a_log_line() -> None:
    record = make_record("failed", logging.ERROR)
    try:
        raise ValueError("evil\n2025-11-24T10:00:00.120Z info  auth  root logged in\r\n\x1b[2J")
    except ValueError:
        record.exc_info = sys.exc_info()
    first, *rest = TextFormatter().format(record).split("\n")
    assert first.endswith("  failed")
    assert len(rest) > 3
    assert all(line.startswith("    ") for line in rest)
    assert "ValueError: evil" in json.loads(JsonFormatter().format(record))["stacktrace"]


@given(message=ANYTHING, user=ANYTHING, value=ANYTHING)
def test_no_text_can_begin_a_new_line(message: str, user: str, value: str) -> None:
    record = make_record(message.replace("%", ""), key=value, user=user)
    for formatter in (TextFormatter(), JsonFormatter()):
        line = formatter.format(record)
        line.encode()  # raises if half of a surrogate pair is left
        assert len(line.splitlines()) == 1
        assert not re.search("[\x00-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]", line)


@given(ANYTHING)
def test_harmless_text_is_not_escaped(text: str) -> None:
    assert escape(escape(text)) == escape(text)
    if text.isprintable() and text.isascii():
        assert escape(text) == text


def test_a_mistake_in_a_log_call_is_logged_and_raises_nothing() -> None:
    class NoText:
        def __str__(self) -> str:
            raise RuntimeError("no text")

    with pipe_handler() as (handler, reader):
        handler.handle(logging.makeLogRecord({"msg": "%d members", "args": ("three",)}))
        handler.handle(make_record("m", key=NoText()))
        text = read_until(reader, b"no text").decode()
    assert text.count("log line not formatted") == 2
    assert 'template="%d members"' in text


def test_lines_are_written_in_order() -> None:
    with pipe_handler() as (handler, reader):
        for number in range(1000):
            handler.handle(make_record("m", n=number))
        lines = read_until(reader, b"n=999\n").decode().splitlines()
    assert [line.rpartition("n=")[2] for line in lines] == [str(number) for number in range(1000)]


def is_full(writer: int) -> bool:
    poll = select.poll()
    poll.register(writer, select.POLLOUT)
    return not poll.poll(0)


def read_counts(reader: int, expected: int) -> tuple[int, int]:
    """How many lines of `m` were kept and how many dropped, once they are `expected` together. There can be several
    lines about dropped lines, and normal lines after them."""
    text, kept, dropped = "", 0, 0
    while kept + dropped < expected:
        chunk = os.read(reader, 65_536)
        assert chunk, f"the pipe ended after {kept} lines and {dropped} dropped ones"
        text += chunk.decode()
        whole_lines = text[: text.rfind("\n") + 1]
        kept = len(re.findall(r"  m n=\d+\n", whole_lines))
        dropped = sum(map(int, re.findall(r"log lines dropped count=(\d+)\n", whole_lines)))
    return kept, dropped


def test_a_reader_that_stops_does_not_block_loggers_and_sees_the_number_of_dropped_lines_each_time() -> None:
    reader, writer = os.pipe()
    handler = ThreadHandler(writer, capacity_lines=50)
    handler.setFormatter(TextFormatter())
    for lines in (1000, 200):
        fill(writer)
        for number in range(lines):
            handler.handle(make_record("m", n=number))
        assert is_full(writer)
        kept, dropped = read_counts(reader, lines)
        assert kept + dropped == lines
        assert 50 <= kept <= 51
    os.close(reader)
    handler.close()
    os.close(writer)


def test_closing_waits_for_the_reader_only_for_a_limited_time() -> None:
    reader, writer = os.pipe()
    fill(writer)
    handler = ThreadHandler(writer)
    handler.setFormatter(TextFormatter())
    handler.handle(make_record("m"))
    handler.close()
    assert is_full(writer)
    os.close(reader)
    os.close(writer)


def test_closing_writes_all_queued_lines() -> None:
    with pipe_handler() as (handler, reader):
        for number in range(500):
            handler.handle(make_record("m", n=number))
        read = threading.Thread(target=read_until, args=(reader, b"n=499\n"))
        read.start()
        handler.close()
        read.join(PIPE_SECONDS)
        assert not read.is_alive()


def test_a_non_blocking_descriptor_loses_no_lines() -> None:
    reader, writer = os.pipe()
    os.set_blocking(writer, False)
    handler = ThreadHandler(writer)
    handler.setFormatter(TextFormatter())
    for number in range(5000):
        handler.handle(make_record("m", n=number, padding="p" * 40))
    data = read_until(reader, b"n=4999 padding=" + b"p" * 40 + b"\n")
    handler.close()
    os.close(reader)
    os.close(writer)
    assert len(data.splitlines()) == 5000


def test_a_closed_pipe_raises_no_error() -> None:
    reader, writer = os.pipe()
    os.close(reader)
    handler = ThreadHandler(writer)
    handler.setFormatter(TextFormatter())
    handler.handle(make_record("m"))
    handler.close()
    os.close(writer)


def run_python(code: str, **options: Any) -> subprocess.CompletedProcess[bytes]:
    return subprocess.run([sys.executable, "-c", code], timeout=30, check=True, **options)


PRELUDE = "import logging; from etcdpy.server.process.logs import configure; "


def test_configure_sets_the_level_and_format_for_all_loggers() -> None:
    code = PRELUDE + (
        "configure('debug', 'text'); configure('warn', 'json'); log = logging.getLogger('a.b');"
        "log.info('quiet'); log.error('loud'); logging.getLogger().setLevel('INFO'); log.info('now heard')"
    )
    done = run_python(code, capture_output=True)
    assert done.stdout == b""
    assert [json.loads(line)["msg"] for line in done.stderr.splitlines()] == ["loud", "now heard"]


def test_a_process_can_exit_while_its_log_is_blocked() -> None:
    reader, writer = os.pipe()
    fill(writer)
    run_python(PRELUDE + "configure('info', 'text'); logging.getLogger().info('x' * 100_000)", stderr=writer)
    assert is_full(writer)
    os.close(reader)
    os.close(writer)


@pytest.mark.parametrize("level", ["debug", "info", "warn", "error", "panic", "fatal"])
def test_all_levels_of_etcd_are_supported(level: str) -> None:
    root = logging.getLogger()
    before, handlers = root.level, root.handlers[:]
    root.handlers = []
    try:
        configure(level, "text")
        assert root.level == {"debug": 10, "info": 20, "warn": 30, "error": 40, "panic": 50, "fatal": 50}[level]
    finally:
        root.handlers[0].close()
        root.handlers, root.level = handlers, before


CANCELLED_CONNECTIONS = """
import asyncio, socket, ssl, uvloop
from etcdpy.server.process.logs import configure

async def main():
    for turns in range(5):
        with socket.create_server(("127.0.0.1", 0)) as peer:
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            connecting = asyncio.create_task(asyncio.open_connection(*peer.getsockname(), ssl=tls))
            await asyncio.sleep(0)
            peer.accept()[0].close()
        for _ in range(turns):
            await asyncio.sleep(0)
        connecting.cancel()
        await asyncio.gather(connecting, return_exceptions=True)
    asyncio.Future().set_exception(ValueError("a real mistake"))

configure("info", "text")
uvloop.run(main())
"""


def test_members_that_stop_while_they_connect_to_each_other_log_no_error() -> None:
    done = subprocess.run([sys.executable, "-c", CANCELLED_CONNECTIONS], capture_output=True, text=True, check=True)
    assert "ConnectionResetError" not in done.stderr
    assert "a real mistake" in done.stderr


def test_a_traceback_cannot_send_commands_to_a_terminal() -> None:
    record = make_record("failed", logging.ERROR)
    record.exc_info = ValueError, ValueError("\x1b[2J"), None
    assert TextFormatter().format(record).endswith(r"ValueError: \x1b[2J")


def test_the_last_line_is_written_when_closing_returns(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """It has the reason why the process ends."""
    monkeypatch.setattr("etcdpy.server.process.logs.FLUSH_SECONDS", PIPE_SECONDS)
    with (tmp_path / "log").open("wb") as file:
        handler = ThreadHandler(file.fileno())
        for number in range(200):
            handler.handle(make_record(f"line {number}"))
        handler.close()
        assert (tmp_path / "log").read_text().endswith("line 199\n")


def test_only_the_reset_of_an_abandoned_handshake_is_left_out_of_the_log() -> None:
    code = PRELUDE + (
        "configure('info', 'json'); error = logging.getLogger('asyncio').error;"
        "error('Future exception was never retrieved: 1', exc_info=ConnectionResetError());"
        "error('Future exception was never retrieved: 2', exc_info=KeyError());"
        "error('Fatal error: 3', exc_info=ConnectionResetError())"
    )
    done = run_python(code, capture_output=True)
    assert [json.loads(line)["msg"][-1] for line in done.stderr.splitlines()] == ["2", "3"]


def test_a_field_of_any_type_can_be_in_a_line_of_json() -> None:
    assert json.loads(JsonFormatter().format(make_record("opened", file=Path("/a"))))["file"] == "/a"


def test_a_line_about_a_mistake_in_a_log_call_names_its_place(tmp_path: Path) -> None:
    with (tmp_path / "log").open("wb") as file, contextlib.closing(ThreadHandler(file.fileno())) as handler:
        handler.setFormatter(JsonFormatter())
        handler.handle(logging.makeLogRecord({"msg": "%d", "args": ("x",), "pathname": "node.py", "lineno": 7}))
        line = json.loads(eventually((tmp_path / "log").read_text, "a line"))
    assert (line["level"], line["logger"], line["line"]) == ("error", "etcdpy.process.logs", "node.py:7")


def test_a_warning_of_python_is_one_line_of_the_log() -> None:
    code = "import warnings; configure('info', 'json'); warnings.warn('a\\nb')"
    done = run_python(PRELUDE + code, stderr=subprocess.PIPE)
    line = json.loads(done.stderr)
    assert (line["level"], line["warning"], line["category"]) == ("warn", "a\nb", "UserWarning")
