"""Whichever method of the program fails, its author sees the line. `test_snapshots.py` has those of snapshots."""

import asyncio
import traceback
from contextlib import suppress

import pytest

from tests.support.embedded import Counter, Members
from tests.support.waiting import until

pytestmark = pytest.mark.long


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")  # the save that the failure has interrupted
@pytest.mark.parametrize(
    "method", ["apply", "load", "membership_changed", "term_began", "is_quick", "expected_seconds", "digest"]
)
def test_the_log_has_the_traceback(tmp_path, caplog, method):
    def read_header(*_):
        if is_open:
            raise ValueError("format")

    async def scenario():
        failing = type("Failing", (Counter,), {method: read_header, "is_divisible": True})
        with suppress(Exception):  # the end of a member's block raises its error
            async with Members(tmp_path, "ab") as members:
                running = [await members.open(name, failing()) for name in "ab"]
                is_open.append(True)
                requests = asyncio.gather(*(one.propose(1) for one in running * 2), return_exceptions=True)
                if method == "expected_seconds":  # it has a caller
                    raised.extend(traceback.format_exception((await requests)[0]))
                else:
                    await until(lambda: "in read_header" in caplog.text)

    is_open, raised = [], []
    asyncio.run(scenario())
    assert "in read_header" in caplog.text + "".join(raised)
