"""The test support keeps one test from affecting another."""

import socket
import struct
import threading
from urllib.parse import urlsplit
from urllib.request import urlopen

import pytest

from tests.support.canned import Reply, canned
from tests.support.cluster import DEADLINE_SECONDS, eventually


def keep_alive_connection(url):
    client = socket.create_connection(("127.0.0.1", urlsplit(url).port), DEADLINE_SECONDS)
    client.sendall(b"GET / HTTP/1.1\r\n\r\n")
    assert client.recv(12) == b"HTTP/1.1 200"
    return client


def test_a_canned_server_prints_nothing_when_its_client_resets_the_connection(capfd):
    with canned(Reply()) as server:
        before = set(threading.enumerate())
        with keep_alive_connection(server.url) as client:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        eventually(lambda: set(threading.enumerate()) <= before, "exit of the handler")
    assert capfd.readouterr() == ("", "")


def test_no_thread_outlives_a_canned_server_with_an_open_connection():
    before = set(threading.enumerate())
    with canned(Reply()) as server:
        client = keep_alive_connection(server.url)
    with client:
        assert set(threading.enumerate()) <= before


def test_a_bug_in_a_handler_fails_the_test_that_owns_the_server(capfd):
    def request_an_unserializable_reply():
        with canned(Reply(object())) as server, pytest.raises(ConnectionError):
            urlopen(server.url, timeout=DEADLINE_SECONDS)

    with pytest.raises(TypeError, match="not JSON serializable"):
        request_an_unserializable_reply()
    assert capfd.readouterr() == ("", "")
