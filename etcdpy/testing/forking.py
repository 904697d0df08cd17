"""Starts programs as forks of a prepared process, `template.py`, because imports take nine tenths of a member's start.

The test's process never forks itself: it may have threads, mocks and a frozen clock. A fork gets its own command,
environment, working directory and streams. It differs from a new process in that it is the template's child, has the
template's hash seed, umask and resource limits, and shows the template's command in `ps`.
"""

from __future__ import annotations

import atexit
import contextlib
import marshal
import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from subprocess import Popen  # a later test may mock `subprocess.Popen`
from typing import Final

SERVER: Final = ("etcdpy.server.member.main", "etcdpy.server.member.server", "uvloop", "encodings.idna")
"""The modules of a member's template."""
READ_AT_START: Final = (
    *("PYTHON", "LANG=", "LC_", "LD_", "DYLD_", "GLIBC_", "MALLOC_", "OPENSSL_"),
    *("AIOHTTP_", "CAIO_", "MSGPACK_", "MULTIDICT_", "PROTOCOL_BUFFERS_"),
)
"""The prefixes of variables that the loader, Python or an import reads. In a fork, they would come too late."""
POLL_SECONDS: Final = 0.1

Word = str | os.PathLike[str]


class Fork:
    """A running or ended program. The attributes and methods are those of `subprocess.Popen`."""

    def __init__(self, args: Sequence[Word], pid: int, channel: socket.socket) -> None:
        self.args, self.pid = args, pid
        self.returncode: int | None = None
        self._channel = channel
        self._reading = threading.Lock()

    def poll(self) -> int | None:
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.wait(0)
        return self.returncode

    def wait(self, timeout: float | None = None) -> int:
        seconds = None if timeout is None else max(timeout, 0)
        if self.returncode is None and self._reading.acquire(timeout=-1 if seconds is None else seconds):
            try:
                self._read_exit_code(seconds)
            finally:
                self._reading.release()
        if self.returncode is None:
            raise subprocess.TimeoutExpired(self.args, seconds or 0)
        return self.returncode

    def _read_exit_code(self, seconds: float | None) -> None:
        if self.returncode is not None:  # another thread has read it
            return
        self._channel.settimeout(seconds)
        try:
            code = self._channel.recv(4, socket.MSG_PEEK)  # a forked child of the test must leave it to its parent
        except (BlockingIOError, TimeoutError):
            return
        except ConnectionError:
            code = b""
        if not code:  # somebody has killed the template, so nobody could tell us when the program ends
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, signal.SIGKILL)
        self.returncode = int.from_bytes(code, signed=True) if code else -signal.SIGKILL
        self._channel.close()

    def send_signal(self, number: int) -> None:
        if self.poll() is None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, number)


class Template:
    """The process that has imported these modules. It ends with this one, and then kills its forks. They are in its
    own session, where no Ctrl-C of the terminal reaches them."""

    def __init__(self, modules: Sequence[str]) -> None:
        self._requests, theirs = _socket_pair()
        command = [sys.executable, "-P", "-m", "etcdpy.testing.template", *modules]
        with theirs:  # the streams of this process may belong to one test's capture
            self._process = Popen(
                command,
                stdin=theirs.fileno(),
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                start_new_session=True,
            )
        self.modules = modules
        self._forks: list[Fork] = []
        atexit.register(self.close)
        os.register_at_fork(after_in_child=self._leave_to_parent)

    @property
    def is_running(self) -> bool:
        return self._process.poll() is None

    @property
    def is_idle(self) -> bool:
        return all(fork.poll() is not None for fork in self._forks)

    def fork(
        self,
        command: Sequence[Word],
        environment: Mapping[str, str],
        streams: Sequence[int],
        directory: Word | None = None,
    ) -> Fork:
        """`command` begins with `python -P -m MODULE`, or with the path of a script in Python. `streams` are the
        descriptors for stdin, stdout and stderr. Raises ConnectionError if the template has ended."""
        variables = {os.fsencode(name): os.fsencode(value) for name, value in environment.items()}
        request = marshal.dumps(([os.fsencode(word) for word in command], variables, _absolute(directory)))
        with contextlib.ExitStack() as on_failure:
            channel, theirs = _socket_pair()
            on_failure.enter_context(channel)
            with theirs:  # macOS may lose a socket that is closed before it has arrived
                socket.send_fds(self._requests, [b"+"], [*streams, theirs.fileno()])
                pid = self._receive_pid(channel)
            channel.settimeout(None)
            channel.sendall(request)
            channel.shutdown(socket.SHUT_WR)
            on_failure.pop_all()
        fork = Fork(command, pid, channel)
        self._forks = [*(one for one in self._forks if one.returncode is None), fork]
        return fork

    def _receive_pid(self, channel: socket.socket) -> int:
        channel.settimeout(POLL_SECONDS)
        while self.is_running:
            with contextlib.suppress(TimeoutError):
                return int.from_bytes(channel.recv(4))
        raise ConnectionError(f"the template has ended with code {self._process.returncode}")

    def close(self) -> None:
        atexit.unregister(self.close)
        self._requests.close()
        self._process.wait()

    def _leave_to_parent(self) -> None:
        """A forked child must not keep the socket open. If it starts members, they get a template of their own."""
        self._requests.close()
        self._process.poll()  # notices that the process is no child of this one
        atexit.unregister(self.close)
        _templates.clear()


_templates: Final[dict[object, Template]] = {}


def template(modules: tuple[str, ...]) -> Template:
    """Starts it if necessary. A test that has changed the user or `READ_AT_START` gets its own, so that the change
    reaches its members, and not those of later tests."""
    key = modules, os.geteuid(), _read_at_start(os.environ)
    if key in _templates and not _templates[key].is_running:
        _templates.pop(key).close()
    if key not in _templates:
        _close_idle_templates(modules)
        _templates[key] = Template(modules)
    return _templates[key]


def _close_idle_templates(modules: tuple[str, ...]) -> None:
    """Each test may have its own PYTHONPATH, and would leave a whole process. The first one serves all other tests."""
    for key in [key for key, one in _templates.items() if one.modules == modules][1:]:
        if _templates[key].is_idle:
            _templates.pop(key).close()


def can_fork(environment: Mapping[str, str]) -> bool:
    """Whether all these variables would take effect in a fork."""
    return _read_at_start(environment) == _read_at_start(os.environ)


def _read_at_start(environment: Mapping[str, str]) -> frozenset[tuple[str, str]]:
    return frozenset((name, environment[name]) for name in environment if f"{name}=".startswith(READ_AT_START))


def _socket_pair() -> tuple[socket.socket, socket.socket]:
    ours, theirs = socket.socketpair()
    for end in (ours, theirs):
        end.setblocking(True)  # whatever `socket.setdefaulttimeout` says
    return ours, theirs


def _absolute(directory: Word | None) -> bytes:
    try:
        return os.fsencode(os.path.abspath(directory or "."))
    except FileNotFoundError:  # the test has deleted its working directory
        return b"/"
