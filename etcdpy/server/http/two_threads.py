"""Writes to many connections with two threads.

If one event ends a thousand long polls, the kernel needs ten times as long to send the responses as we need to create
them. A thread releases the interpreter while the kernel works, so two threads can use two processors.

The event loop waits for the second thread. So no transport closes or writes while this thread uses its socket.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Final, TypeAlias

from etcdpy.server.http.link import NO_DESCRIPTOR, Link

_second_thread: Final = ThreadPoolExecutor(1, "sender")


Write: TypeAlias = tuple[Link, bytes]


def write_all(writes: list[Write]) -> None:
    """Has the same effect as `transport.write(data)` for each of them, in this order."""
    direct: dict[Link, bytes] = {}  # one piece for each connection, because two threads could swap two pieces
    others: list[Write] = []
    for link, data in writes:
        transport = link.transport
        if link.descriptor == NO_DESCRIPTOR or transport.is_closing() or transport.get_write_buffer_size():
            others.append((link, data))
        else:
            direct[link] = direct.get(link, b"") + data
    for link, data in _write_in_both_threads(iter(direct.items())) + others:
        link.write(data)


def _write_in_both_threads(shared: Iterator[Write]) -> list[Write]:
    try:
        second = _second_thread.submit(_write, shared)
    except RuntimeError:  # the system allows no more threads
        return _write(shared)
    unsent = _write(shared)
    return unsent if second.cancel() else unsent + second.result()


def _write(writes: Iterator[Write]) -> list[Write]:
    """Returns the data that the sockets did not take. A thread must do little here, or the other one waits for it."""
    unsent: list[Write] = []
    for link, data in writes:
        try:
            sent = os.write(link.descriptor, data)
        except OSError:  # the socket is full or broken, and the transport handles both
            sent = 0
        if sent < len(data):
            unsent.append((link, data[sent:]))
    return unsent
