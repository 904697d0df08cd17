"""The steps of a stop share one deadline, which only a damaged member may pass."""

import asyncio
import subprocess
import sys

import pytest

from etcdpy.server.member.stop_deadline import STOP_SECONDS, StopDeadline
from tests.support.simulated_time import in_simulated_time

BLOCKED_STOP = """
import asyncio, sys, time
from etcdpy.server.member import stop_deadline

async def main():
    stop_deadline.STOP_SECONDS = 1
    deadline = stop_deadline.StopDeadline()
    for step in sys.argv[2:]:
        deadline.lift() if step == "lift" else deadline.enforce("SIGTERM")
    time.sleep(float(sys.argv[1]))

asyncio.run(main())
"""


def test_a_step_gets_what_the_earlier_ones_have_left_and_the_later_ones_do_not_need():
    async def scenario():
        deadline = StopDeadline()
        await asyncio.sleep(STOP_SECONDS - 3)
        assert [deadline.seconds(1), deadline.seconds(1, at_most=0.5), deadline.seconds(4)] == [2, 0.5, 0]

    in_simulated_time(scenario())


@pytest.mark.parametrize(("arguments", "code"), [("30 enforce", 1), ("1.1 enforce lift enforce", 0)])
def test_a_blocked_process_exits_at_the_deadline_unless_that_is_lifted(arguments, code):
    ended = subprocess.run([sys.executable, "-c", BLOCKED_STOP, *arguments.split()], capture_output=True, check=False)
    assert (ended.returncode, b"Traceback" in ended.stderr) == (code, False)
