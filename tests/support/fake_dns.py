"""A `getaddrinfo` for tests in one process, without root. The fixture `fake_dns` installs it."""

import contextlib
import socket
import threading
from collections import Counter

SILENT = object()
"""The look-up lasts until `speak`, or the end of the test."""

_real = socket.getaddrinfo


class FakeDns:
    """`answers` has the addresses of each name, or SILENT. Other names don't exist."""

    def __init__(self):
        self.answers = {}
        self.asked = Counter()
        self._changed = threading.Condition()

    def getaddrinfo(self, host, port, *options, **named):
        with contextlib.suppress(socket.gaierror):
            return _real(host, port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST)
        with self._changed:
            self.asked[host] += 1
            self._changed.wait_for(lambda: self.answers.get(host) is not SILENT)
            addresses = self.answers.get(host)
        if not addresses:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [found for address in addresses for found in self.getaddrinfo(address, port)]

    def speak(self, **answers):
        """Ends all silence. The names have these addresses from now on, and others that were silent have none."""
        with self._changed:
            self.answers = {name: one for name, one in self.answers.items() if one is not SILENT} | answers
            self._changed.notify_all()


@contextlib.contextmanager
def black_hole(host, port):
    """An address that drops connection attempts, as a firewall does: its queue is full."""
    with socket.create_server((host, port), backlog=0) as full, socket.create_connection(full.getsockname()):
        yield
