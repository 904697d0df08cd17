"""Reads and prints times of the wall clock. They are microseconds since the Unix epoch."""

from __future__ import annotations

import re
import time
from contextlib import suppress
from datetime import UTC, date, datetime, timedelta
from itertools import product
from typing import Final

from etcdpy.base.golang.duration import parse_duration

SECOND: Final = 1_000_000
_EPOCH: Final = datetime.fromtimestamp(0, UTC)
_UNITS: Final = {"seconds?|secs?": "s", "minutes?|mins?": "m", "hours?|hrs?": "h", "days?": "d", "weeks?": "w"}
_HOURS: Final = {"d": 24, "w": 168}
_DATES: Final = ("%Y-%m-%d", "%Y/%m/%d", "%d %b %Y", "%b %d %Y", "%d %B %Y", "%B %d %Y")
"""None has the year after a month's number, because countries disagree on the order."""
_CLOCK: Final = re.compile(r"(?:^|[ T_])(\d\d?)(:\d\d(?::\d\d(?:[.,]\d+)?)?)(?: ?([AP]M))?")
_ZONE: Final = re.compile(r"(?:(?:UTC|GMT)?([+-]\d\d(?::?\d\d)?))? ?([A-Z]{0,5})")


def now() -> int:
    return time.time_ns() // 1000


def show(moment: int) -> str:
    return (_EPOCH + timedelta(microseconds=moment)).isoformat(timespec="microseconds").replace("+00:00", "Z")


def parse_length(text: str) -> int:
    """Go's durations, also with days, weeks and words: `1h30m`, `7d`, `5 minutes`. Raises ValueError, OverflowError."""
    for words, unit in _UNITS.items():
        text = re.sub(words, unit, text)
    text = re.sub(r"([\d.]+)([dw])", lambda long: f"{float(long[1]) * _HOURS[long[2]]:.9f}h", text.replace(" ", ""))
    return round(parse_duration(text) * SECOND)


def parse(text: str, present: int) -> int:
    """A time without a zone is local. Raises ValueError."""
    text = " ".join(text.upper().split())
    try:
        readings = _readings(text, (_EPOCH + timedelta(microseconds=present)).astimezone())
        moments = {(reading.astimezone(UTC) - _EPOCH) // timedelta(microseconds=1) for reading in readings}
    except (ValueError, OverflowError, OSError):
        raise ValueError("expected a time such as 2026-12-27T14:03:07Z, '2026-12-27 15:03' or '10m ago'") from None
    if not moments:
        raise ValueError("the local zone has another name on that day: add its offset, such as +01:00")
    if len(moments) > 1:
        raise ValueError("daylight saving time repeats or skips this local time: add its offset, such as +01:00")
    return moments.pop()


def _readings(text: str, present: datetime) -> list[datetime]:
    if ago := re.fullmatch(r"(?:NOW)?-(\d.*)|(\d.*) AGO", re.sub(r"^AN? ", "1", text)):
        return [present - timedelta(microseconds=parse_length((ago[1] or ago[2]).lower()))]
    if re.fullmatch(r"\d{13}", text):
        return [_EPOCH + timedelta(milliseconds=int(text))]
    if re.fullmatch(r"(@\d+|\d{10})(\.\d+)?", text):
        return [datetime.fromtimestamp(float(text.lstrip("@")), UTC)]
    name = ""
    if clock := _CLOCK.search(text):
        text, name = _around_clock(clock, present.date())
    elif not re.match(r"\d{8}$|[\d-]+T\d", text):
        text = _day(text, present.date()).isoformat()
    found = datetime.fromisoformat(text)
    both = [found, found.replace(fold=1)]
    return [one for one in both if one.astimezone().tzname() == name] if name and not found.tzinfo else both


def _around_clock(clock: re.Match[str], today: date) -> tuple[str, str]:
    """The ISO form, and the zone's name. The day stands before the clock, the zone after it, and the year anywhere."""
    day, after, hour = clock.string[: clock.start()], clock.string[clock.end() :], int(clock[1])
    if year := re.search(r" \d{4}\b", after):
        day, after = day + year[0], after.replace(year[0], "", 1)
    if clock[3]:
        hour = datetime.strptime(f"{hour} {clock[3]}", "%I %p").hour
    if (zone := _ZONE.fullmatch(after.strip())) is None:
        raise ValueError(after)
    offset = zone[1] or ("Z" if zone[2] in ("Z", "UTC", "GMT") else "")
    if not offset and zone[2] not in ("", *time.tzname):
        raise ValueError(after)
    return f"{_day(day or 'TODAY', today)}T{hour:02}{clock[2]}{offset}", zone[2]


def _day(text: str, today: date) -> date:
    """Without a year, as in `journalctl`, it is the last such day."""
    if text in ("TODAY", "YESTERDAY"):
        return today - timedelta(days=text == "YESTERDAY")
    text = re.sub(r"^(MON|TUE|WED|THU|FRI|SAT|SUN) ", "", text.replace(",", ""))
    for year, form in product(("", f" {today.year}", f" {today.year - 1}"), _DATES):
        with suppress(ValueError):
            found = datetime.strptime(text + year, form).date()
            if not year or found <= today + timedelta(days=1):  # in another zone, it may be tomorrow
                return found
    raise ValueError(text)
