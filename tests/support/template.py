"""A process that imports the modules of a program once, and runs it as a fork whenever `forking.py` asks for it.

Its standard input is a socket. Each message has a command, its environment and its working directory, and four
descriptors: the standard streams, and a socket for the answers. These are the process id, and later the exit code.
"""

from __future__ import annotations

import functools
import gc
import importlib
import json
import os
import runpy
import signal
import socket
import sys
from typing import NoReturn

from etcdpy import compiled

MESSAGE_BYTES = 1 << 20
MODULES = {
    "member": ("etcdpy.member.main", "etcdpy.member.server", "uvloop"),
    "etcdpyctl": (
        "etcdpy.cli.main",
        "etcdpy.cli.more",
        "etcdpy.cli.dns",
        "etcdpy.cli.mirror",
        "etcdpy.cli.service.run",
        "etcdpy.offline.restore",
    ),
}


def serve(program: str) -> None:
    """Returns when the test run has ended."""
    gc.disable()
    if program == "member":
        compiled.prefer = functools.cache(compiled.prefer)  # otherwise each member would read all sources again
        compiled.prefer()
    for module in MODULES[program]:
        importlib.import_module(module)
    gc.freeze()
    gc.enable()
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # leaves no zombies
    while True:
        with socket.socket(fileno=os.dup(0)) as requests:
            message, descriptors, _, _ = socket.recv_fds(requests, MESSAGE_BYTES, 4)
        if not message:
            return
        if os.fork() == 0:
            start_and_wait(message, descriptors[:3], descriptors[3])
        for descriptor in descriptors:
            os.close(descriptor)


def start_and_wait(message: bytes, streams: list[int], answers: int) -> NoReturn:
    """Only a parent learns the exit code, so each program has a parent of its own."""
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    pid = os.fork()
    if pid == 0:
        os.close(answers)
        use_streams(streams)
        run(*json.loads(message))
    try:
        for descriptor in (0, 1, 2, *streams):
            os.close(descriptor)
        os.write(answers, b"%d" % pid)
        os.write(answers, b"%d" % os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
    finally:
        os._exit(0)


def use_streams(streams: list[int]) -> None:
    """Opens the standard streams anew, because Python's objects remember which kind of file they had."""
    for standard, descriptor in enumerate(streams):
        os.dup2(descriptor, standard)
        os.close(descriptor)
    sys.stdin = os.fdopen(0, errors=sys.stdin.errors, closefd=False)
    sys.stdout = os.fdopen(1, "w", errors=sys.stdout.errors, closefd=False)
    sys.stderr = os.fdopen(2, "w", buffering=1, errors=sys.stderr.errors, closefd=False)
    sys.__stdin__, sys.__stdout__, sys.__stderr__ = sys.stdin, sys.stdout, sys.stderr


def run(command: list[str], environment: dict[str, str], directory: str) -> NoReturn:
    signal.signal(signal.SIGINT, signal.default_int_handler)
    os.environ.clear()
    os.environ.update(environment)
    os.chdir(directory)
    if command[0] == sys.executable:
        sys.argv = command[command.index("-m") + 1 :]
        runpy.run_module(sys.argv[0], run_name="__main__")
    else:
        sys.argv = command
        runpy.run_path(sys.argv[0], run_name="__main__")
    sys.exit()


if __name__ == "__main__":
    serve(sys.argv[1])
