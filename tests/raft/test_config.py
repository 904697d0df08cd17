"""Settings with which Raft can't work are refused."""

from __future__ import annotations

from random import Random
from typing import Any

import pytest

from raft.config import Config


@pytest.mark.parametrize(
    "setting",
    [{"id": 0}, {"applied": -1}, {"heartbeat_ticks": 0}, {"heartbeat_ticks": 10}, {"max_inflight_messages": 0}],
    ids=str,
)
def test_an_impossible_setting_is_refused(setting: dict[str, Any]) -> None:
    with pytest.raises(ValueError, match=next(iter(setting))):
        Config(**{"id": 1, "random": Random(1), "election_ticks": 10, **setting})
