"""Reads and prints times of the wall clock. They are microseconds since the Unix epoch."""

from __future__ import annotations

import re
import time
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Final

from etcdpy.golang.duration import parse_duration

SECOND: Final = 1_000_000
_EPOCH: Final = datetime.fromtimestamp(0, UTC)
_UNITS: Final = {"seconds?|secs?": "s", "minutes?|mins?": "m", "hours?": "h", "days?": "d"}
_FORMS: Final = ("%d %b %Y %H:%M:%S", "%b %d %H:%M:%S %Y", "%b %d %Y %H:%M:%S", "%Y/%m/%d %H:%M:%S")


def now() -> int:
    return time.time_ns() // 1000


def show(moment: int) -> str:
    return (_EPOCH + timedelta(microseconds=moment)).isoformat(timespec="microseconds").replace("+00:00", "Z")


def parse_length(text: str) -> int:
    """Go's durations, also with days and with words: `1h30m`, `7d`, `5 minutes`. Raises ValueError, OverflowError."""
    for words, unit in _UNITS.items():
        text = re.sub(words, unit, text)
    days, has_days, rest = text.replace(" ", "").rpartition("d")
    seconds = 24 * parse_duration(f"{days}h") + parse_duration(rest or "0") if has_days else parse_duration(rest)
    return round(seconds * SECOND)


def parse(text: str, present: int) -> int:
    """A time without a zone is local. Raises ValueError."""
    text = " ".join(text.upper().split())
    try:
        readings = _readings(text, (_EPOCH + timedelta(microseconds=present)).astimezone())
        moments = {(reading.astimezone(UTC) - _EPOCH) // timedelta(microseconds=1) for reading in readings}
    except (ValueError, OverflowError, OSError):
        raise ValueError("expected a time such as 2026-12-27T14:03:07Z, '2026-12-27 15:03' or '10m ago'") from None
    if len(moments) > 1:
        raise ValueError("daylight saving time repeats or skips this local time: add its offset, such as +01:00")
    return moments.pop()


def _readings(text: str, present: datetime) -> list[datetime]:
    if ago := re.fullmatch(r"-(\d.*)|(\d.*) AGO", text):
        return [present - timedelta(microseconds=parse_length((ago[1] or ago[2]).lower()))]
    if re.fullmatch(r"(@\d+|\d{10})(\.\d+)?", text):
        return [datetime.fromtimestamp(float(text.lstrip("@")), UTC)]
    text = re.sub(r"^(MON|TUE|WED|THU|FRI|SAT|SUN),? ", "", text)
    if day := re.fullmatch(r"(?:TODAY |(YESTERDAY ))?(\d\d?)(:.*)", text):
        text = f"{present.date() - timedelta(days=bool(day[1]))} {day[2]:0>2}{day[3]}"
    offset = ""
    if zone := re.search(r" ([+-]\d\d:?\d\d)(?: [A-Z]{3,5})?$| ?(?:UTC|GMT)(?= |$)", text):
        text, offset = text.replace(zone[0], ""), zone[1] or "Z"
    name = next((name for name in time.tzname if name in text.split()), "")
    text = text.replace(f" {name}", "") if name else text
    for form in _FORMS:
        with suppress(ValueError):
            text = datetime.strptime(text, form).isoformat()
    found = datetime.fromisoformat(text + offset)
    both = [found, found.replace(fold=1)]
    return [one for one in both if one.astimezone().tzname() == name] or both
