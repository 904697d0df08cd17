"""Lets the fsyncs of a member's process hang, with a small preloaded library."""

import contextlib
import shutil
import subprocess

import pytest

SOURCE = """
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>
static void hang(void) { while (access(getenv("DISK_HANGS"), F_OK) == 0) usleep(10000); }
int fsync(int file) { hang(); return syscall(SYS_fsync, file); }
int fdatasync(int file) { hang(); return syscall(SYS_fdatasync, file); }
"""


def prepare(cluster):
    """Call this before the members start."""
    if not shutil.which("cc"):
        pytest.skip("no C compiler (apt-get install gcc)")
    library = cluster.directory / "hang.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, "-x", "c", "-"], input=SOURCE, text=True, check=True)
    for member in cluster.members:
        member.environment |= {
            "LD_PRELOAD": str(library),
            "DISK_HANGS": str(cluster.directory / f"{member.name}.hangs"),
        }


@contextlib.contextmanager
def hanging(cluster, member):
    marker = cluster.directory / f"{member.name}.hangs"
    marker.touch()
    try:
        yield
    finally:
        marker.unlink()
