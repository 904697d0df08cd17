"""The differences between systems that the simulation in tests/macos/ doesn't show, and Windows."""

import errno
import os
import resource
import socket
import subprocess
import sys
from unittest.mock import Mock

import pytest

import cluster.process.system
import etcdpy.base.system
from etcdpy.registry.system import is_udp_port_bound
from etcdpy.server.process.system import max_descriptors, send_progress


@pytest.fixture(params=[cluster.process.system, etcdpy.base.system], ids=lambda module: module.__name__)
def sync(request, monkeypatch):
    """The function as on macOS, with mocks for `fcntl` and `fsync`."""
    monkeypatch.setattr(request.param, "_FULL_FSYNC", 51)
    monkeypatch.setattr(request.param, "fcntl", Mock())
    monkeypatch.setattr(request.param, "os", Mock())
    return request.param.sync, request.param.fcntl.fcntl, request.param.os.fsync


def test_a_volume_without_full_syncs_gets_a_plain_one(sync):
    function, full, plain = sync
    full.side_effect = OSError(errno.ENOTSUP, "not supported")
    function(7)
    plain.assert_called_once_with(7)


def test_a_failed_full_sync_is_not_hidden_by_a_plain_one(sync):
    function, full, plain = sync
    full.side_effect = OSError(errno.EIO, "failed")
    with pytest.raises(OSError, match="failed"):
        function(7)
    assert not plain.called


@pytest.mark.parametrize(
    ("platform", "hard", "soft"),
    [("linux", 1 << 20, 1 << 20), ("darwin", resource.RLIM_INFINITY, 10_240), ("darwin", 1 << 20, 10_240)],
)
def test_the_limit_of_descriptors_is_one_that_the_kernel_grants(monkeypatch, platform, hard, soft):
    monkeypatch.setattr("etcdpy.server.process.system.sys", Mock(platform=platform))
    assert (max_descriptors(hard), max_descriptors(300)) == (soft, 300)


def test_on_macos_a_slow_reader_shows_its_progress_in_the_send_buffer(monkeypatch):
    monkeypatch.delattr(socket, "TCP_INFO")
    assert send_progress(Mock(getsockopt=lambda *option: {(socket.SOL_SOCKET, 0x1024): 5}[option])) == (5, 0)


def test_on_macos_hashing_passwords_does_not_lower_the_whole_process(monkeypatch):
    monkeypatch.setattr("etcdpy.base.system.sys", Mock(platform="darwin"))
    monkeypatch.setattr(os, "nice", nice := Mock())
    etcdpy.base.system.lower_thread_priority(5)
    assert not nice.called


def test_without_proc_a_udp_port_is_bound_until_it_is_closed(monkeypatch):
    monkeypatch.setattr("etcdpy.registry.system.Path", Mock(side_effect=FileNotFoundError))
    with socket.socket(type=socket.SOCK_DGRAM) as service:
        service.bind(("127.0.0.1", 0))
        assert is_udp_port_bound(port := service.getsockname()[1])
    assert not is_udp_port_bound(port)


WINDOWS = """
import os, runpy, signal, sys
for name in "SIGHUP SIGKILL SIGSTOP SIGCONT SIGCHLD SIGQUIT SIGWINCH pthread_sigmask sigtimedwait".split():
    delattr(signal, name)
del os.fork, os.register_at_fork, os.fdatasync
sys.modules.update(dict.fromkeys("fcntl termios resource pwd grp uvloop".split()))
del sys.argv[0]
runpy.run_module(sys.argv[0], run_name="__main__")
"""


def on_windows(*words):
    return subprocess.run([sys.executable, "-c", WINDOWS, *words], capture_output=True, text=True, timeout=100)


@pytest.mark.parametrize(
    "line", ["etcdpy --name a", "etcdpy.cli dev", "etcdpy.cli v3 lock a -- b", "etcdpy.cli snapshot restore a"]
)
def test_on_windows_one_line_says_what_a_command_needs(line):
    done = on_windows(*line.split())
    [message] = done.stderr.splitlines()
    assert (done.returncode, done.stdout, "needs Linux, macOS or WSL" in message) == (1, "", True)


def test_on_windows_the_other_commands_of_a_group_still_work():
    done = on_windows("etcdpy.cli", "service", "register", "--help")
    assert (done.returncode, done.stderr, "Usage: " in done.stdout) == (0, "", True)
