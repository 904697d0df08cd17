"""Threads that the program around them doesn't notice: they take none of its signals, and don't delay its exit."""

from __future__ import annotations

import signal
import sys
import threading
from collections.abc import Callable


def start_thread(name: str, work: Callable[[], None]) -> threading.Thread:
    """Starts a daemon thread that leaves all signals to the program's threads.

    Under gevent and eventlet, the thread is a greenlet in the caller's thread. Its signal mask would be that of the
    whole program, and of its child processes.

    Raises RuntimeError if the program can start no thread, as at its exit."""
    if sys.is_finalizing():  # Python 3.11 would wait for the thread for ever
        raise RuntimeError("can't create new thread at interpreter shutdown")
    caller = threading.get_native_id()
    is_ready = threading.Event()

    def run() -> None:
        if threading.get_native_id() != caller and hasattr(signal, "pthread_sigmask"):  # Windows has no masks
            signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        is_ready.set()
        work()

    thread = threading.Thread(target=run, name=name, daemon=True)
    thread.start()
    is_ready.wait()
    return thread
