"""A process that imports the server once, and becomes a member by `fork` whenever `forking.py` asks for one.

Its standard input is a socket. Each message has a member's flags, environment and working directory, and two
descriptors: the log, and a socket for the answers. These are the member's process id, and later its exit code.
"""

from __future__ import annotations

import gc
import importlib
import json
import os
import signal
import socket
import sys
from typing import NoReturn

from etcdpy import compiled
from etcdpy.__main__ import main

MESSAGE_BYTES = 1 << 20


def serve() -> None:
    """Returns when the test run has ended."""
    gc.disable()
    compiled.prefer()
    for module in ("etcdpy.command_line", "etcdpy.server", "uvloop"):
        importlib.import_module(module)
    gc.freeze()
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # leaves no zombies
    while True:
        with socket.socket(fileno=os.dup(0)) as requests:
            message, descriptors, _, _ = socket.recv_fds(requests, MESSAGE_BYTES, 2)
        if not message:
            return
        if os.fork() == 0:
            start_and_wait(message, *descriptors)
        for descriptor in descriptors:
            os.close(descriptor)


def start_and_wait(message: bytes, log: int, answers: int) -> NoReturn:
    """Only a parent learns the exit code, so each member has a parent of its own."""
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    with open(os.devnull) as nothing:
        os.dup2(nothing.fileno(), 0)
    for output in (1, 2):
        os.dup2(log, output)
    os.close(log)
    pid = os.fork()
    if pid == 0:
        os.close(answers)
        run_member(*json.loads(message))
    try:
        os.write(answers, b"%d" % pid)
        os.write(answers, b"%d" % os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
    finally:
        os._exit(0)


def run_member(flags: list[str], environment: dict[str, str], directory: str) -> NoReturn:
    signal.signal(signal.SIGINT, signal.default_int_handler)
    os.environ.clear()
    os.environ.update(environment)
    os.chdir(directory)
    sys.exit(main(flags))


if __name__ == "__main__":
    serve()
