from __future__ import annotations

import logging
import time

import pytest

from etcdpy.server.process.limited_warnings import REPEAT_SECONDS, SlowWarning


def test_many_slow_things_give_one_line_with_numbers(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    now = time.monotonic()
    monkeypatch.setattr(time, "monotonic", lambda: now)
    warning = SlowWarning(logging.getLogger("test"), "too slow", 0.1)
    for seconds in (0.25, 0.5, 0.75):
        warning.add(seconds, key="/a")
    (line,) = caplog.records
    assert line.getMessage() == "too slow"
    assert vars(line)["fields"] == {"key": "/a", "took": "0.250s", "expected": "0.1s"}
    now += REPEAT_SECONDS
    warning.add(1.0)
    assert vars(caplog.records[1])["fields"] == {"took": "1.000s", "expected": "0.1s", "more_since_last_line": 2}
    assert warning.count == 4
    now += REPEAT_SECONDS
    warning.add(1.0)
    assert "more_since_last_line" not in vars(caplog.records[2])["fields"]
