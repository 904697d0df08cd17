"""The start and the end of a member's process."""

from __future__ import annotations

import sys

from tests.support.cluster import Cluster

SIGNAL_AT_THE_FIRST_PORT = """
import logging, runpy, signal

def stop(record):
    if record.msg == "listening for clients":
        signal.raise_signal(signal.SIGTERM)
    return True

logging.getLogger("etcdpy.server").addFilter(stop)
runpy.run_module("etcdpy", run_name="__main__")
"""


def test_a_member_with_an_open_port_stops_in_order() -> None:
    with Cluster(1, program=[sys.executable, "-c", SIGNAL_AT_THE_FIRST_PORT], start=False) as cluster:
        [member] = cluster.members
        member.start()
        assert member.wait() == 0, member.log_text
