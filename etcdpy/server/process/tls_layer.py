"""Encrypts an accepted connection, and leaves each decision about its end to the port's protocol.

The TLS layers of uvloop and asyncio decide by themselves. They close a connection whose client has only closed its
sending side, and they drop what is unsent some seconds after `close`. Both lose responses. This layer behaves like a
transport without TLS, so the protocols have one set of rules for stalls and half-closes:

    the client's close_notify, or its FIN  ->  `eof_received`, once; the protocol may still write
    `write_eof`                            ->  our close_notify and FIN; the protocol may still read
    `close`                                ->  the same, and the socket is closed after all that was written

A FIN without close_notify could be forged. That is harmless, because each of our requests marks its own end.

The layer has no queue: it decrypts and encrypts at once. So the backpressure is that of the socket's transport.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any, Final, cast

from cluster.tls.contexts import SHUTDOWN_SECONDS
from cluster.tls.takeover import ServerConnection
from etcdpy.server.process.memory import UNSENT_BYTES
from etcdpy.server.process.record import REFUSALS
from etcdpy.server.process.system import send_progress

RECORD_BYTES: Final = 16 << 10
"""The most data in a TLS record. So a read of this size leaves no decrypted data in OpenSSL."""
MAX_OVERHEAD_BYTES: Final = 2 * RECORD_BYTES
"""A read with more bytes than this beside its data has many tiny records or key updates, which are slow to decrypt."""
LINGER_PERIODS: Final = 6
"""`close` waits for the client's end for `SHUTDOWN_SECONDS`. While data is unsent, it does so this many times."""
_NO_PROTOCOL: Final = asyncio.Protocol()


class TlsLayer:
    """The protocol of the socket's transport, and the transport of the port's protocol. It inherits from neither class
    of asyncio: that would make the compiled class slower."""

    def __init__(self, raw: asyncio.Transport, connection: ServerConnection) -> None:
        """`connection` has a complete handshake, and `raw` is paused."""
        self._raw, self._connection = raw, connection
        self._incoming, self._outgoing = connection.incoming, connection.outgoing
        self._decrypt: Callable[[int], bytes] = connection.read
        self._encrypt: Callable[[object], int] = connection.write
        self._protocol = _NO_PROTOCOL
        self._info = {"sslcontext": connection.context, "ssl_object": connection, "peercert": connection.getpeercert()}
        self._linger: asyncio.TimerHandle | None = None
        self._has_all_input = self._has_reported_eof = self._has_sent_eof = False
        self._is_paused = self._is_closing = False

    def start(self, protocol: asyncio.BaseProtocol, received: bytes) -> None:
        """Takes over the socket. A request that came with the handshake is decrypted only if `protocol` stays."""
        self.set_protocol(protocol)
        self._raw.set_protocol(cast(asyncio.Protocol, self))
        self._raw.resume_reading()
        protocol.connection_made(cast(asyncio.Transport, self))
        if not self.is_closing() and (received or self._incoming.pending):
            self.data_received(received)

    # What the socket's transport calls.

    def data_received(self, encrypted: bytes) -> None:
        records: list[bytes] = []
        try:
            is_open = self._decrypt_into(records, encrypted)
        except ssl.SSLError:
            self._refuse()
            return
        if self._outgoing.pending:
            self._send_reply_of_openssl()
        if (data := b"".join(records)) and not self._is_closing:
            self._protocol.data_received(data)
        if not is_open:
            self.eof_received()
        elif len(encrypted) - len(data) > MAX_OVERHEAD_BYTES:
            self._raw.pause_reading()  # or uvloop would read up to 32 times before it serves another socket
            asyncio.get_running_loop().call_soon(self._read_on)

    def _decrypt_into(self, records: list[bytes], encrypted: bytes) -> bool:
        """Returns False after the client's close_notify. OpenSSL's buffer never shrinks, so it gets small pieces."""
        incoming = self._incoming
        for start in range(0, len(encrypted) or 1, RECORD_BYTES):  # without data, for what the handshake has left
            incoming.write(encrypted[start : start + RECORD_BYTES])
            try:
                while incoming.pending:  # asking is much cheaper than the exception
                    record = self._decrypt(RECORD_BYTES)
                    if not record:
                        return False
                    records.append(record)
            except ssl.SSLWantReadError:
                pass  # OpenSSL keeps the beginning of the next record
            except ssl.SSLZeroReturnError:  # takes the place of the empty record after our own close_notify
                return False
        return True

    def _read_on(self) -> None:
        if not self._has_all_input and (self._is_closing or not self._is_paused):
            self._raw.resume_reading()

    def eof_received(self) -> bool:
        """The protocol learns it in the next iteration. So it can work on the last data first, as without TLS."""
        self._has_all_input = True
        if self._is_closing:
            self._raw.close()
        else:
            self._raw.pause_reading()
            asyncio.get_running_loop().call_soon(self._report_eof)
        return True

    def _report_eof(self) -> None:
        if not (self._has_reported_eof or self._is_paused or self.is_closing()):
            self._has_reported_eof = True
            try:
                if not self._protocol.eof_received():
                    self.close()
            except Exception:  # the socket is no longer read, so nothing else would end it
                self.abort()
                raise

    def pause_writing(self) -> None:
        self._protocol.pause_writing()

    def resume_writing(self) -> None:
        self._protocol.resume_writing()

    def connection_lost(self, exc: Exception | None) -> None:
        """Drops the protocol and the timer, which refer back to the layer."""
        self._is_closing = self._has_sent_eof = True
        if self._linger is not None:
            self._linger.cancel()
            self._linger = None
        protocol, self._protocol = self._protocol, _NO_PROTOCOL
        protocol.connection_lost(exc)

    # What OpenSSL sends by itself.

    def _send_reply_of_openssl(self) -> None:
        """Such as the refusal of a renegotiation. No protocol sees these requests, so none would limit the replies."""
        if self._raw.get_write_buffer_size() > UNSENT_BYTES:
            self._refuse()
        else:
            self._flush()

    def _refuse(self) -> None:
        """Ends a connection that has broken the rules of TLS, with OpenSSL's alert."""
        REFUSALS["protocol"] += 1
        self._flush()
        self.abort()

    def _flush(self) -> None:
        encrypted = self._outgoing.read()
        if not (self._has_sent_eof or self._raw.is_closing()):
            self._raw.write(encrypted)

    # What the port's protocol calls.

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Does nothing after the end. OpenSSL takes all data, because its buffer in memory is never full."""
        if self._has_sent_eof:
            return
        try:
            self._encrypt(data)
        except ssl.SSLError:  # the client has sent half a handshake message. The caller may be applying an event
            self._refuse()
        else:
            self._raw.write(self._outgoing.read())

    def writelines(self, pieces: Iterable[bytes | bytearray | memoryview]) -> None:
        self.write(b"".join(pieces))

    def write_eof(self) -> None:
        if self._send_close_notify():
            with suppress(OSError):  # the client has left
                self._raw.write_eof()

    def _send_close_notify(self) -> bool:
        """Returns False if the output has ended before."""
        if self._has_sent_eof:
            return False
        with suppress(ssl.SSLError):  # it also wants to read the client's
            self._connection.unwrap()
        self._flush()
        self._has_sent_eof = True
        return True

    def close(self) -> None:
        """Unlike a FIN, the client's close_notify is data. If that reached a closed socket, the kernel would reset the
        connection, and drop the unsent end of the response. So the socket is still read for a while."""
        if self.is_closing():
            return
        self._is_closing = True
        if self._has_all_input:
            self._send_close_notify()
            self._raw.close()
        else:
            self.write_eof()
            self._raw.resume_reading()
            self._linger_for(LINGER_PERIODS)

    def _linger_for(self, periods: int) -> None:
        self._linger = asyncio.get_running_loop().call_later(SHUTDOWN_SECONDS, self._end_linger, periods - 1)

    def _end_linger(self, periods_left: int) -> None:
        """This drops nothing: the transport and the kernel still send what they have."""
        unsent = 0
        with suppress(OSError):
            unsent, _ = send_progress(self._raw.get_extra_info("socket"))
        if unsent and periods_left:
            self._linger_for(periods_left)
        else:
            self._raw.close()

    def abort(self) -> None:
        self._is_closing = self._has_sent_eof = True
        self._raw.abort()

    def is_closing(self) -> bool:
        return self._is_closing or self._raw.is_closing()

    def pause_reading(self) -> None:
        self._is_paused = True
        if not self._is_closing:
            self._raw.pause_reading()

    def resume_reading(self) -> None:
        self._is_paused = False
        if self._has_all_input:
            asyncio.get_running_loop().call_soon(self._report_eof)
        else:
            self._raw.resume_reading()

    def get_write_buffer_size(self) -> int:
        return self._raw.get_write_buffer_size()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self._raw.set_write_buffer_limits(high, low)

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self._info[name] if name in self._info else self._raw.get_extra_info(name, default)

    def get_protocol(self) -> asyncio.BaseProtocol:
        return self._protocol

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._protocol = cast(asyncio.Protocol, protocol)
