"""Each part of the promise beside a noisy client is demanded, and only the machine's own delays are excused."""

import pytest

from bench.noise.draws import Draw
from bench.noise.others import SHARED_LOSS
from bench.noise.trial import Latency, Seen
from bench.noise.wires import Tally
from tests.jepsen.checks.noise import promise_kept

READS = Draw("range", "grpc", "burst", 100, 4, "off", "leader")
WATCHES = READS._replace(rpc="watch-old", connections=300)
BURST = {"losses": [SHARED_LOSS], "noise": Tally(calls=300, sent_bytes=1)}
QUICK = [Latency("put", 2, 0)] * 20
CALM = Seen(READS, Tally(sent_bytes=1), 0, [], [], 0, 0, QUICK, 0)
MIB = 1 << 20


def waiting(ms, machine_ms=0):
    return {"latencies": [*QUICK, Latency("renewal", ms, machine_ms)]}


@pytest.mark.parametrize(
    ("changes", "conclusion", "reason"),
    [
        ({}, "passed", ""),
        ({"elections": 1}, "violated", "1 elections"),
        ({"losses": ["the lease on m1"]}, "violated", "lost the lease on m1"),
        ({"losses": [SHARED_LOSS]}, "violated", SHARED_LOSS),
        ({"losses": [SHARED_LOSS], "draw": READS._replace(rpc="txn-nested")}, "passed", ""),
        ({"losses": ["the lock on m1"], "draw": READS._replace(rpc="txn-nested")}, "violated", "the lock on m1"),
        (BURST | {"draw": WATCHES._replace(connections=40)}, "violated", SHARED_LOSS),
        (BURST | {"draw": WATCHES._replace(size=5)}, "violated", SHARED_LOSS),
        (BURST | {"draw": WATCHES}, "passed", ""),
        ({"failures": ["the watch has ended"]}, "violated", "the watch has ended"),
        ({"noise": Tally(sent_bytes=1, keep_alives=1)}, "passed", ""),
        ({"noise": Tally(sent_bytes=1, keep_alives=2)}, "violated", "shared connection has ended"),
        ({"wrong_events": 3}, "violated", "3 events"),
        ({"growth_bytes": 400 * MIB}, "passed", ""),
        ({"growth_bytes": 401 * MIB}, "violated", "401 MiB, allowed 400"),
        ({"growth_bytes": 420 * MIB, "noise": Tally(sent_bytes=1, written_bytes=10 * MIB)}, "passed", ""),
        ({"growth_bytes": 421 * MIB, "noise": Tally(sent_bytes=1, written_bytes=10 * MIB)}, "violated", "allowed 420"),
        (waiting(100), "passed", ""),
        (waiting(101), "violated", "renewal took 101 ms"),
        (waiting(300, 200), "passed", ""),
        (waiting(301, 200), "violated", "200 for the machine"),
        ({"latencies": [*QUICK, Latency("put", 900, 850), Latency("range", 150, 0)]}, "violated", "range took 150"),
        ({**waiting(400), "draw": READS._replace(rpc="delete")}, "passed", ""),
        ({**waiting(401), "draw": READS._replace(rpc="delete")}, "violated", "300 for a command"),
        ({"elections": 1, "longest_stall_ms": 499}, "violated", "1 elections"),
        ({"elections": 1, "longest_stall_ms": 500, **waiting(2000, 500)}, "void", "stalled for 500 ms"),
        ({"longest_stall_ms": 500, **waiting(2000, 500)}, "violated", "took 2000 ms"),
        ({"wrong_events": 1, "elections": 1, "longest_stall_ms": 500}, "violated", "1 events"),
        ({"noise": Tally()}, "void", "0 bytes of noise"),
        ({"latencies": []}, "void", "0 small requests"),
    ],
)
def test_the_verdict(changes, conclusion, reason):
    verdict = promise_kept(CALM._replace(**changes))
    assert verdict.conclusion == conclusion
    assert reason in verdict.reason
