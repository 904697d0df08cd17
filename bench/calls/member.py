"""A member as plain Python that counts the calls in its main thread.

At each `SIGNAL`, it writes the counts since the last one beside its data directory.
"""

from __future__ import annotations

import cProfile
import json
import signal
import sys
from collections import Counter
from pathlib import Path

SIGNAL = signal.SIGRTMIN
SUFFIX = ".calls"


def main() -> int:
    from etcdpy.__main__ import main as serve
    from etcdpy.process import scheduler  # after this import, the member uses no compiled modules

    scheduler.BUDGET_SECONDS = 3600.0  # otherwise, a slow machine queues more jobs
    data_dir = Path(sys.argv[sys.argv.index("--data-dir") + 1])
    profile = cProfile.Profile(builtins=False, subcalls=False)

    def write_counts(*_: object) -> None:
        profile.disable()
        counts: Counter[str] = Counter()
        for entry in profile.getstats():
            if not isinstance(entry.code, str):
                file = "/".join(Path(entry.code.co_filename).parts[-3:])
                counts[f"{file} {entry.code.co_qualname}"] += entry.callcount
        written = data_dir.with_suffix(".new")
        written.write_text(json.dumps(counts))
        written.rename(data_dir.with_suffix(SUFFIX))
        profile.clear()
        profile.enable()

    signal.signal(SIGNAL, write_counts)
    return serve()
