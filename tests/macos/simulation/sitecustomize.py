"""Makes Python on Linux look like Python 3.11 on macOS. With this folder in PYTHONPATH, that includes all child
processes. The kernel stays Linux's, so kqueue, APFS and the libraries' own code for macOS are not simulated.

Each sync appends a line to the file SYNCS_FILE: `full` or `plain`, and the path.
"""

import builtins
import ctypes
import errno
import fcntl
import os
import resource
import select
import signal
import socket
import subprocess
import sys
import sysconfig
import time
import types

ONLY_ON_LINUX = {
    os: "fdatasync waitid pipe2 memfd_create eventfd pidfd_open sched_setscheduler sched_getscheduler sched_param"
    " sched_getaffinity sched_setaffinity SCHED_IDLE SCHED_BATCH O_TMPFILE O_DIRECT O_PATH O_NOATIME P_PIDFD"
    " posix_fallocate posix_fadvise copy_file_range splice getrandom getxattr setxattr listxattr unshare setns",
    signal: "sigtimedwait sigwaitinfo pidfd_send_signal SIGPWR SIGPOLL SIGRTMIN SIGRTMAX",
    socket: "SOCK_NONBLOCK SOCK_CLOEXEC TCP_INFO TCP_KEEPIDLE TCP_USER_TIMEOUT TCP_CORK TCP_QUICKACK TCP_DEFER_ACCEPT"
    " SO_PEERCRED SO_PASSCRED SO_BINDTODEVICE MSG_MORE AF_NETLINK",
    select: "epoll POLLRDHUP",
    fcntl: "F_SETLEASE F_GETLEASE F_SETSIG F_SETPIPE_SZ F_GETPIPE_SZ F_OFD_SETLK F_NOTIFY",
    resource: "prlimit RUSAGE_THREAD",
    time: "CLOCK_BOOTTIME pthread_getcpuclockid",
}
F_FULLFSYNC = 51
OPEN_MAX = 10_240


def replaces(owner, name):
    """The decorated function gets the original as its first argument."""

    def replace(function):
        original = getattr(owner, name)
        setattr(owner, name, lambda *arguments, **options: function(original, *arguments, **options))

    return replace


def fail(number):
    raise OSError(number, os.strerror(number))


# Names

sysconfig.get_config_vars()  # the name of their file depends on the platform
sys.platform = "darwin"
sys.modules["_scproxy"] = types.SimpleNamespace(_get_proxies=dict, _get_proxy_settings=dict)  # for urllib
socket.TCP_KEEPALIVE = socket.TCP_KEEPIDLE
if hasattr(os, "process_cpu_count"):  # on Linux, it calls `sched_getaffinity`
    os.process_cpu_count = os.cpu_count
for module, names in ONLY_ON_LINUX.items():
    for name in names.split():
        vars(module).pop(name, None)


@replaces(ctypes.CDLL, "__getattr__")
def _without_glibc(original, library, name):
    if name in ("prctl", "malloc_trim", "mallopt", "syncfs"):
        raise AttributeError(name)
    return original(library, name)


@replaces(subprocess.Popen, "__init__")
def _never_isolated(original, process, args, *more, **options):
    """With these flags, Python would not import this module."""
    if isinstance(args, list | tuple) and args[0] == sys.executable:
        args = [word for word in args if word not in ("-I", "-S", "-E")]
    original(process, args, *more, **options)


# /proc and /sys. Only psutil may read them, because it has other code for macOS.


@replaces(builtins, "__import__")
def _with_psutil_for_linux(original, name, *more, **options):
    if name != "psutil" or name in sys.modules:
        return original(name, *more, **options)
    sys.platform = "linux"
    try:
        return original(name, *more, **options)
    finally:
        sys.platform = "darwin"


def _is_hidden(path):
    if not isinstance(path, str | bytes | os.PathLike):
        return False
    if not f"{os.fsdecode(path)}/".startswith(("/proc/", "/sys/")):
        return False
    frame = sys._getframe()
    while frame and not frame.f_globals.get("__name__", "").startswith("psutil"):
        frame = frame.f_back
    return frame is None


def _hide_files(event, arguments):
    if event in ("open", "os.listdir", "os.scandir") and _is_hidden(arguments[0]):
        fail(errno.ENOENT)


sys.addaudithook(_hide_files)


@replaces(os, "stat")
def _stat(original, path, **options):
    return fail(errno.ENOENT) if _is_hidden(path) else original(path, **options)


@replaces(os, "access")
def _access(original, path, mode, **options):
    return not _is_hidden(path) and original(path, mode, **options)


# Syncs


def _record(kind, handle):
    with open(os.environ["SYNCS_FILE"], "a") as file:
        file.write(f"{kind} {os.readlink(f'/proc/self/fd/{handle}')}\n")


@replaces(fcntl, "fcntl")
def _fcntl(original, handle, command, *more):
    return _record("full", handle) if command == F_FULLFSYNC else original(handle, command, *more)


def _sync_of_caio(*_, **__):
    raise AssertionError("caio calls a plain fsync on macOS")


fcntl.F_FULLFSYNC = F_FULLFSYNC
os.fsync = lambda handle: _record("plain", handle)
sys.modules["caio"] = sys.modules["caio.thread_aio"] = types.SimpleNamespace(Context=_sync_of_caio, Operation=None)


# Descriptors

_, _HARD_LIMIT = resource.getrlimit(resource.RLIMIT_NOFILE)
resource.setrlimit(resource.RLIMIT_NOFILE, (256, _HARD_LIMIT))


@replaces(resource, "getrlimit")
def _getrlimit(original, kind):
    soft, hard = original(kind)
    return soft, resource.RLIM_INFINITY if kind == resource.RLIMIT_NOFILE else hard


@replaces(resource, "setrlimit")
def _setrlimit(original, kind, limits):
    if kind != resource.RLIMIT_NOFILE:
        return original(kind, limits)
    if not 0 <= limits[0] <= OPEN_MAX:
        raise ValueError("current limit exceeds maximum limit")
    return original(kind, (min(limits[0], _HARD_LIMIT), _HARD_LIMIT))


# Sockets


@replaces(socket.socket, "__init__")
def _without_seqpacket(original, one, *arguments, **options):
    original(one, *arguments, **options)
    if one.type == socket.SOCK_SEQPACKET:
        one.close()
        fail(errno.EPROTONOSUPPORT)


@replaces(socket.socket, "bind")
def _bind(original, one, address):
    """Loopback has only 127.0.0.1, a Unix socket is a file, and SO_REUSEADDR lets no second socket have an address."""
    if one.family == socket.AF_UNIX:
        if os.fsencode(address).startswith(b"\0") or len(os.fsencode(address)) >= 104:
            fail(errno.EINVAL)
    elif address[0].startswith("127.") and address[0] != "127.0.0.1":
        fail(errno.EADDRNOTAVAIL)
    reuses = one.getsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR)
    one.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 0)  # so that no later socket can share the port
    try:
        original(one, address)
    except OSError:  # perhaps only ended connections have the port
        one.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, reuses)
        original(one, address)


@replaces(socket.socket, "listen")
def _listen(original, one, *backlog):
    """Connections inherit the option, and without it they would block the port for a minute after their end."""
    one.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    original(one, *backlog)
