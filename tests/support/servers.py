"""Threaded fake servers that print nothing and never outlive their test.

`socketserver` prints a traceback when a client disconnects early, and its daemon threads can do so during any later
test that compares stderr. Here a disconnect is normal, and `stop` joins every thread and raises what a handler raised.
"""

import contextlib
import selectors
import socket
import threading

from tests.support.waiting import DEADLINE_SECONDS

ANY_PORT = ("127.0.0.1", 0)


class _Server:
    def __init__(self, bound):
        self._socket = bound
        self._socket.setblocking(False)
        self.address = bound.getsockname()
        self.port = self.address[1]
        self.connections = []
        """The accepted sockets, in order. They stay open until `stop`, so no thread uses a recycled descriptor."""
        self._threads, self._errors = [], []
        self._stop_reader, self._stop_writer = socket.socketpair()
        self._is_stopped = False
        self._dispatcher = threading.Thread(target=self._run, args=(self._dispatch_until_stopped,), daemon=True)
        self._dispatcher.start()

    def spawn(self, function, *arguments):
        """Runs the function in a thread that `stop` joins."""
        thread = threading.Thread(target=self._run, args=(function, *arguments), daemon=True)
        thread.start()
        self._threads.append(thread)

    def _run(self, function, *arguments):
        try:
            with contextlib.suppress(OSError):
                function(*arguments)
        except Exception as error:
            self._errors.append(error)

    def _dispatch_until_stopped(self):
        with selectors.PollSelector() as selector:
            selector.register(self._socket, selectors.EVENT_READ)
            selector.register(self._stop_reader, selectors.EVENT_READ)
            while all(key.fileobj is self._socket for key, _ in selector.select()):
                self._run(self._dispatch)

    def stop(self):
        if self._is_stopped:
            return
        self._is_stopped = True
        self._stop_writer.send(b"x")
        _join(self._dispatcher)
        self._interrupt()
        for thread in self._threads:
            _join(thread)
        for one in (self._socket, self._stop_reader, self._stop_writer, *self.connections):
            one.close()
        if self._errors:
            raise self._errors[0]

    def _interrupt(self):
        for one in (self._socket, *self.connections):
            disconnect(one)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop()


class TcpServer(_Server):
    """Calls `handle(connection)` in a thread for each connection. The client reads EOF when the call returns."""

    def __init__(self, handle, address=ANY_PORT):
        self._handle = handle
        super().__init__(socket.create_server(address, backlog=256))

    def _dispatch(self):
        connection, _ = self._socket.accept()
        self.connections.append(connection)
        connection.setblocking(True)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.spawn(self._converse, connection)

    def _converse(self, connection):
        try:
            self._handle(connection)
        finally:
            disconnect(connection, socket.SHUT_WR)


class HttpServer(TcpServer):
    """Serves a subclass of `http.server.BaseHTTPRequestHandler`, without its request log."""

    def __init__(self, handler, tls=None, **options):
        class Quiet(handler):
            def log_message(self, *_):
                pass

        def handle(connection):
            with secured(connection, tls) as stream:
                Quiet(stream, connection.getpeername(), None, **options)

        super().__init__(handle)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.port}"


class UdpServer(_Server):
    """Calls `handle(packet, sender)` in a thread for each packet, and sends back the packets that it returns."""

    def __init__(self, handle, address):
        self._handle = handle
        bound = socket.socket(type=socket.SOCK_DGRAM)
        bound.bind(address)
        super().__init__(bound)

    def _dispatch(self):
        self.spawn(self._respond, *self._socket.recvfrom(65_535))

    def _respond(self, packet, sender):
        for response in self._handle(packet, sender):
            self._socket.sendto(response, sender)


@contextlib.contextmanager
def secured(connection, tls):
    """Adds server-side TLS, if given. It wraps a duplicate, so that `stop` can still interrupt the connection."""
    if tls is None:
        yield connection
        return
    with connection.dup() as duplicate, tls.wrap_socket(duplicate, server_side=True) as stream:
        yield stream


def disconnect(connection, how=socket.SHUT_RDWR):
    with contextlib.suppress(OSError):  # the peer was first
        connection.shutdown(how)


def _join(thread):
    thread.join(DEADLINE_SECONDS)
    assert not thread.is_alive(), "a handler still runs after its server has stopped"
