"""The files of the benchmarks: their data, their results, and the limit for open ones."""

from __future__ import annotations

import resource
from pathlib import Path
from typing import Final

_CHECKOUT: Final = Path(__file__).resolve().parent.parent
RESULTS: Final = _CHECKOUT / "bench" / "results"
DATA: Final = _CHECKOUT / "data"
"""This must be on a real disk, not in memory, because fsync is a part of the measurement."""

ETCD_V3: Final = _CHECKOUT / "build" / "etcd-3.5.36" / "etcd"
"""The etcd with which the v3 API is compared. No distribution has this version."""
NO_ETCD_V3: Final = "no etcd 3.5.36: `make etcd-v3` builds it with Go"
NEWEST_ETCD: Final = _CHECKOUT / "build" / "etcd-3.7.5" / "etcd"
"""The etcd for the headline figures of v3."""
NO_NEWEST_ETCD: Final = "no etcd 3.7.5: `make programs` builds it with Go"

CONDA_PROGRAMS: Final = _CHECKOUT / "build" / "conda" / "bin"

_OPEN_FILES: Final = 16_384


def result_path(name: str) -> Path:
    """The path of a result, without its suffix. A new run replaces the last one of its kind."""
    RESULTS.mkdir(exist_ok=True)
    return RESULTS / name


def allow_open_files() -> None:
    """Raises the limit for open files, because each watcher needs one. The servers inherit the limit."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    allowed = _OPEN_FILES if hard == resource.RLIM_INFINITY else min(_OPEN_FILES, hard)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, allowed), hard))
