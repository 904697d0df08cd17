"""A program that becomes the command in its arguments, and is killed when its parent ends, however that happens.

    launcher.py PARENT_PID COMMAND...

A member that outlived its agent would keep the ports from the next one. SIGKILL costs it no acknowledged write."""

import ctypes
import os
import signal
import sys

PR_SET_PDEATHSIG = 1

if __name__ == "__main__":
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, ctypes.c_ulong(signal.SIGKILL))
    if os.getppid() == int(sys.argv[1]):  # otherwise it has ended already
        os.execv(sys.argv[2], sys.argv[2:])
