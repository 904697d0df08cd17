"""Lets a listener of asyncio follow the changes of its TLS files.

`create_server` takes one context for all its connections, but only calls its `wrap_bio`. So this context has no
settings of its own, and gives each connection to the newest one.
"""

from __future__ import annotations

import ssl
from typing import Any, Self

from cluster.tls.contexts import Tls


class ListenerContext(ssl.SSLContext):
    """For `create_server(tls.guard(protocol), ssl=ListenerContext(tls))`."""

    _tls: Tls

    def __new__(cls, tls: Tls) -> Self:
        context = super().__new__(cls, ssl.PROTOCOL_TLS_SERVER)
        context._tls = tls
        return context

    def wrap_bio(self, incoming: ssl.MemoryBIO, outgoing: ssl.MemoryBIO, *more: Any, **named: Any) -> ssl.SSLObject:
        return self._tls.accepting().wrap_bio(incoming, outgoing, *more, **named)
