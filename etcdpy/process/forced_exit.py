"""Ends a process whose stop hangs. That is as safe as a crash: all that a member has acknowledged is on its disk."""

from __future__ import annotations

import faulthandler
import logging
import os
import threading
from typing import Final

log = logging.getLogger(__name__)

WARNING_SECONDS: Final = 0.2
"""So long before the exit, the reason is logged."""


class ForcedExit:
    """Exits with the code 1 after `seconds`. A process can have only one.

    The timer is that of `faulthandler`, because a thread in Python runs neither while another keeps the interpreter's
    lock, nor while the interpreter shuts down. Its traceback is discarded: a blocked stderr would prevent the exit."""

    def __init__(self, seconds: float) -> None:
        self._warning = threading.Timer(seconds - WARNING_SECONDS, _warn)
        self._warning.daemon = True
        self._warning.start()
        nowhere = os.open(os.devnull, os.O_WRONLY)
        faulthandler.dump_traceback_later(max(seconds, WARNING_SECONDS), exit=True, file=nowhere)

    def cancel(self) -> None:
        self._warning.cancel()
        faulthandler.cancel_dump_traceback_later()


def _warn() -> None:
    log.error("the stop has reached its deadline, and the member exits without finishing it: check the disk")
