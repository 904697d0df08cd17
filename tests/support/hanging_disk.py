"""Delays or blocks the fsyncs of a member's process, with a small preloaded library.

While a marker file exists, each fsync waits for the milliseconds in that file, or indefinitely if it is empty.
"""

import contextlib
import shutil
import subprocess

import pytest

SOURCE = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>
enum { STEP_MS = 10 };
static int (*next_fsync)(int), (*next_fdatasync)(int);
__attribute__((constructor)) static void find_next(void) {
    next_fsync = dlsym(RTLD_NEXT, "fsync");
    next_fdatasync = dlsym(RTLD_NEXT, "fdatasync");
}
static int must_wait(int waited_ms) {
    char limit[16] = "";
    int marker = open(getenv("DISK_HANGS"), O_RDONLY | O_CLOEXEC);
    if (marker < 0) return 0;
    ssize_t size = read(marker, limit, sizeof limit - 1);
    close(marker);
    return size == 0 || waited_ms < atoi(limit);
}
static void hang(void) {
    for (int waited_ms = 0; must_wait(waited_ms); waited_ms += STEP_MS) {
        if (waited_ms == 0) close(open(getenv("DISK_WAITED"), O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
        usleep(STEP_MS * 1000);
    }
}
int fsync(int file) { hang(); return next_fsync(file); }
int fdatasync(int file) { hang(); return next_fdatasync(file); }
"""


def why_impossible():
    return None if shutil.which("cc") else "no C compiler (apt-get install gcc)"


def prepare(cluster):
    """Call this before the members start. Libraries that they already preload keep working."""
    if reason := why_impossible():
        pytest.skip(reason)
    library = cluster.directory / "hang.so"
    command = ["cc", "-shared", "-fPIC", "-o", library, "-x", "c", "-", "-ldl"]
    subprocess.run(command, input=SOURCE, text=True, check=True)
    for member in cluster.members:
        member.environment |= {
            "LD_PRELOAD": f"{library} {member.environment.get('LD_PRELOAD', '')}".strip(),
            "DISK_HANGS": str(cluster.directory / f"{member.name}.hangs"),
            "DISK_WAITED": str(cluster.directory / f"{member.name}.waited"),
        }


@contextlib.contextmanager
def hanging(cluster, member, milliseconds=None):
    """Each fsync waits until the block ends, or at most for `milliseconds`."""
    marker = cluster.directory / f"{member.name}.hangs"
    marker.with_suffix(".waited").unlink(missing_ok=True)
    marker.write_text("" if milliseconds is None else str(milliseconds))
    try:
        yield
    finally:
        marker.unlink()


def has_waited(cluster, member):
    """Whether the member's latest `hanging` block has delayed an fsync."""
    return (cluster.directory / f"{member.name}.waited").exists()
