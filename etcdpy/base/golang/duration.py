"""Reads lengths of time as Go does (Go 1.19: `time.ParseDuration`)."""

from __future__ import annotations

import re
from typing import Final

_SECONDS: Final = {"ns": 1e-9, "us": 1e-6, "µs": 1e-6, "μs": 1e-6, "ms": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0}
_PART: Final = re.compile(r"(\d+(?:\.\d*)?|\.\d+)(ns|us|µs|μs|ms|s|m|h)")
_DURATION: Final = re.compile(f"(?:{_PART.pattern})+")


def parse_duration(text: str) -> float:
    """Returns seconds. Raises ValueError: a number needs its unit, as in `1m30s`."""
    sign = -1.0 if text.startswith("-") else 1.0
    rest = text.removeprefix("-") if text.startswith("-") else text.removeprefix("+")
    if rest == "0":
        return 0.0
    if not _DURATION.fullmatch(rest):
        raise ValueError(f"invalid duration {text!r}")
    return sign * sum(float(number) * _SECONDS[unit] for number, unit in _PART.findall(rest))
