"""Gives a program what it needs to run TLS in place of the event loop: OpenSSL's object with its two buffers."""

from __future__ import annotations

import ssl
from operator import attrgetter
from typing import Any, cast


class ServerConnection(ssl.SSLObject):
    """Only one thread at a time may use it and its two buffers."""

    incoming: ssl.MemoryBIO
    outgoing: ssl.MemoryBIO

    # These let a TLS layer call OpenSSL directly. The inherited methods only pass their arguments on, in interpreted
    # code, which is a noticeable part of a small request.
    read: Any = property(attrgetter("_sslobj.read"))
    write: Any = property(attrgetter("_sslobj.write"))


class ServerContext(ssl.SSLContext):
    sslobject_class = ServerConnection

    def wrap_bio(self, incoming: ssl.MemoryBIO, outgoing: ssl.MemoryBIO, *more: Any, **named: Any) -> ssl.SSLObject:
        connection = cast(ServerConnection, super().wrap_bio(incoming, outgoing, *more, **named))
        connection.incoming, connection.outgoing = incoming, outgoing
        return connection
