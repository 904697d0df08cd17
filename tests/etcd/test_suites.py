"""etcd's own tests, with etcdpy as the program `etcd`. README.md describes them."""

import fcntl
import re
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.etcd.suites import LEFT_OUT, SUITES

TESTS = {suite: suite.tests() for suite in SUITES}
ALONE = re.compile(
    "WatchDelay|WithConcurrentOperation|TinySnapshotCatchup|SnapshotV3Restore|GetOnRestart|GracefulShutdown|CtlV3Lock$"
    "|LeasePromote|common/Test(KVPut|Lease|MemberList|RoleAdd_|Status$|Txn|User|WaitLeader)"
)
"""These tests have deadlines that only a machine without other work meets. They run first, because otherwise each would
have to wait for the other workers' tests to finish."""


@contextmanager
def turn(is_alone):
    """A reader-writer lock across pytest's workers. A waiting writer holds the gate against new readers."""
    with Path(__file__).with_name("suites.py").open() as lock:
        with Path(__file__).open() as gate:
            fcntl.flock(gate, fcntl.LOCK_EX)
            fcntl.flock(lock, fcntl.LOCK_EX if is_alone else fcntl.LOCK_SH)
        yield


@pytest.mark.timeout(0)  # the Go program has one, which doesn't count the wait for the turn
@pytest.mark.parametrize(
    ("suite", "test"),
    sorted(
        (
            pytest.param(suite, test, id=f"{suite}/{test}")
            for suite, tests in TESTS.items()
            for test in tests
            if test not in LEFT_OUT[suite]
        ),
        key=lambda case: not ALONE.search(case.id),
    ),
)
def test_etcd(suite, test):
    """The exit code is no verdict: the program also fails if a test doesn't wait for the end of its own goroutines."""
    with turn(bool(ALONE.search(f"{suite}/{test}"))):
        output = suite.run(test)
    print(output)
    if f"\n--- PASS: {test} " not in f"\n{output}":  # a test that skips itself needs a reason, too
        verdicts = re.findall(r"--- (?:FAIL|SKIP).*|^panic: .*", output, re.MULTILINE)
        pytest.fail("\n".join(verdicts) or output[-500:], pytrace=False)


@pytest.mark.parametrize("suite", SUITES, ids=str)
def test_each_left_out_test_exists(suite):
    if not suite.program.exists():
        pytest.skip(f"{suite.program} is not built: run `make test-etcd`, with Go")
    assert {name.partition("/")[0] for name in LEFT_OUT[suite]} <= set(TESTS[suite])
