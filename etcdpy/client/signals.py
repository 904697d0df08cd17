"""The client shares its process with a program that has its own signal handlers."""

from __future__ import annotations

import signal
import traceback
from types import FrameType


def is_from_signal_handler(error: BaseException) -> bool:
    """A handler runs inside the call that it interrupts. So only the traceback tells its TimeoutError from that of a
    socket."""
    handlers = {getattr(signal.getsignal(number), "__code__", None) for number in range(1, signal.NSIG)}
    # The first frame has caught the error, and is no handler. Reading its variables would copy the error into the
    # frame, and that cycle would keep the variables of all callers until a garbage collection.
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    return any(frame.f_code in handlers for frame in frames) or any(map(_has_interrupted, frames[1:]))


def _has_interrupted(frame: FrameType) -> bool:
    """A handler gets the interrupted frame as its last argument. This finds those that are no longer installed, or are
    no plain functions."""
    values = (value[-1] if type(value) is tuple and value else value for value in frame.f_locals.values())
    return frame.f_back is not None and any(value is frame.f_back for value in values)
