"""Lets a program do the handshake of a connection whose data the event loop then encrypts.

An event loop makes a connection's OpenSSL object and its two buffers by itself, and shows none of them before the
handshake has ended. But it gets the object from the context's `wrap_bio`, and begins with its `do_handshake`.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable
from contextvars import ContextVar
from operator import attrgetter
from typing import Any, cast

takers: ContextVar[list[Callable[[ServerConnection], None]]] = ContextVar("takers")
"""Who gets the next connection whose handshake this task begins. A connection keeps a copy of the task's variables for
all its life, so the entry is a list, which can be emptied."""


class ServerConnection(ssl.SSLObject):
    """Only one thread at a time may use it and its two buffers."""

    incoming: ssl.MemoryBIO
    outgoing: ssl.MemoryBIO

    # These let the event loop call OpenSSL directly. The inherited methods only pass their arguments on, in interpreted
    # code, which is a noticeable part of a small request.
    read: Any = property(attrgetter("_sslobj.read"))
    write: Any = property(attrgetter("_sslobj.write"))
    pending: Any = property(attrgetter("_sslobj.pending"))

    def do_handshake(self) -> None:
        if waiting := takers.get(None):
            waiting.pop()(self)
            raise ssl.SSLWantReadError
        super().do_handshake()


class ServerContext(ssl.SSLContext):
    sslobject_class = ServerConnection

    def wrap_bio(self, incoming: ssl.MemoryBIO, outgoing: ssl.MemoryBIO, *more: Any, **named: Any) -> ssl.SSLObject:
        connection = cast(ServerConnection, super().wrap_bio(incoming, outgoing, *more, **named))
        connection.incoming, connection.outgoing = incoming, outgoing
        return connection
